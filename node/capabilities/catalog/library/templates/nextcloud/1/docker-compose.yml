services:
  nextcloud:
    image: nextcloud:34-apache
    environment:
      POSTGRES_HOST: db
      POSTGRES_DB: nextcloud
      POSTGRES_USER: nextcloud
      POSTGRES_PASSWORD: ${DB_PASSWORD}
      NEXTCLOUD_ADMIN_USER: admin
      NEXTCLOUD_ADMIN_PASSWORD: ${ADMIN_PASSWORD}
      NEXTCLOUD_TRUSTED_DOMAINS: ${DOMAIN}
      OVERWRITEPROTOCOL: ${CORRAL_SCHEME}
      OVERWRITECLIURL: ${CORRAL_SCHEME}://${DOMAIN}
    volumes: ["files:/var/www/html"]
    depends_on:
      db: {condition: service_healthy}
    healthcheck:
      test: [CMD, curl, -fsS, -o, /dev/null, "http://localhost/status.php"]
      interval: 10s
      timeout: 5s
      retries: 6
      start_period: 15m
    x-corral:
      domains: ["${CORRAL_SCHEME}://${DOMAIN}:80"]
      backup: {every: "${BACKUP}", mode: live}
  cron:
    image: nextcloud:34-apache
    environment:
      OVERWRITEPROTOCOL: ${CORRAL_SCHEME}
      OVERWRITECLIURL: ${CORRAL_SCHEME}://${DOMAIN}
    volumes: ["files:/var/www/html"]
    labels: {corral.volumes: shared}
    entrypoint: [/cron.sh]
    init: true
    depends_on:
      nextcloud: {condition: service_healthy}
  db:
    image: postgres:17-alpine
    environment:
      POSTGRES_DB: nextcloud
      POSTGRES_USER: nextcloud
      POSTGRES_PASSWORD: ${DB_PASSWORD}
    volumes: ["db:/var/lib/postgresql/data"]
    shm_size: 128m
    stop_grace_period: 1m
    healthcheck:
      test: [CMD, pg_isready, -h, 127.0.0.1, -U, "nextcloud", -d, "nextcloud"]
      interval: 10s
      timeout: 5s
      retries: 6
      start_period: 5m
    x-corral:
      backup: {every: "${BACKUP}", mode: paused}
volumes:
  files:
  db:
