services:
  uptime-kuma:
    image: louislam/uptime-kuma:1.23.16
    volumes: ["data:/app/data"]
    healthcheck:
      test: [CMD, /app/extra/healthcheck]
      interval: 10s
      timeout: 5s
      retries: 6
      start_period: 3m
    x-corral:
      domains: ["${DOMAIN}:3001"]
      backup: {every: "${BACKUP}", mode: paused}
volumes:
  data:
