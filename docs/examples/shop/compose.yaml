name: shop

x-app: &app
  build: .
  environment:
    PGHOST: db
    PGUSER: shop
    PGDATABASE: shop
  secrets: [db_password]

services:
  web:
    <<: *app
    restart: unless-stopped
    deploy:
      replicas: 2
    volumes:
      - ./shop.toml:/etc/shop.toml:ro
    depends_on:
      migrate: {condition: service_completed_successfully}
    healthcheck: &listens
      test: [CMD, python, -c, "import socket; socket.create_connection(('127.0.0.1', 8000))"]
      interval: 3s
      start_period: 1m
    x-corral:
      domains: ["${DOMAIN:-shop.internal}:8000"]

  # A volume keeps its containers on one host.  So the uploads have a service of their own, and web can run anywhere.
  uploads:
    build: .
    command: [python, uploads.py]
    restart: unless-stopped
    volumes:
      - uploads:/uploads
    healthcheck: *listens
    x-corral:
      domains: ["${DOMAIN:-shop.internal}:8000/uploads"]
      backup: {every: "${BACKUP:-inherit}", mode: live}

  migrate:
    <<: *app
    command: [python, migrate.py]
    restart: on-failure
    depends_on:
      db: {condition: service_healthy}

  db:
    image: postgres:17-alpine
    restart: unless-stopped
    environment:
      POSTGRES_USER: shop
      POSTGRES_PASSWORD_FILE: /run/secrets/db_password
    secrets: [db_password]
    volumes:
      - data:/var/lib/postgresql/data
    stop_grace_period: 1m
    healthcheck:
      # Over TCP, because the temporary server of the first start already answers on its socket.
      test: [CMD, pg_isready, -h, 127.0.0.1, -U, shop]
      interval: 3s
      retries: 10
      start_period: 5m
    x-corral:
      backup: {every: "${BACKUP:-inherit}", mode: paused}

volumes:
  data:
  uploads:

secrets:
  db_password:
    file: ./secrets/db_password
