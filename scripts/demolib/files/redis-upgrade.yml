redis-alpine-service:
redis-alpine-service-v1:
  image: redis:3.0.7-alpine
