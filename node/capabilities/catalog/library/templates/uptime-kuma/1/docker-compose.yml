services:
  uptime-kuma:
    image: louislam/uptime-kuma:2
    environment:
      UPTIME_KUMA_DB_TYPE: sqlite
    volumes: ["data:/app/data"]
    healthcheck:
      test: [CMD, /app/extra/healthcheck]
      interval: 10s
      timeout: 5s
      retries: 6
      start_period: 1h  # The conversion of data from version 1 must not be interrupted.
    x-corral:
      domains: ["${CORRAL_SCHEME}://${DOMAIN}:3001"]
      backup: {every: "${BACKUP}", mode: paused}
volumes:
  data:
