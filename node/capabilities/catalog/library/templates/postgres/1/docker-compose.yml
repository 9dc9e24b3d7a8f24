services:
  postgres:
    image: postgres:17-alpine
    environment:
      POSTGRES_DB: ${DATABASE}
      POSTGRES_USER: ${USERNAME}
      POSTGRES_PASSWORD: ${PASSWORD}
    volumes: ["data:/var/lib/postgresql/data"]
    shm_size: 128m
    stop_grace_period: 1m
    healthcheck:
      test: [CMD, pg_isready, -h, 127.0.0.1, -U, "${USERNAME}", -d, "${DATABASE}"]
      interval: 10s
      timeout: 5s
      retries: 6
      start_period: 5m
    x-corral:
      backup: {every: "${BACKUP}", mode: paused}
volumes:
  data:
