# Docker Compose has no balancer for the domain, so this file publishes ports instead.
services:
  web:
    deploy:
      replicas: 1
    ports: ["127.0.0.1:8000:8000"]
  uploads:
    ports: ["127.0.0.1:8001:8000"]
