services:
  redis:
    image: redis:7.4-alpine
    environment:
      REDISCLI_AUTH: ${PASSWORD}
    volumes: ["data:/data"]
    command: [redis-server, /etc/redis.conf]
    configs:
      - {source: settings, target: /etc/redis.conf}
    healthcheck:
      test: redis-cli ping | grep -q PONG
      interval: 10s
      timeout: 5s
      retries: 6
      start_period: 5m
    x-corral:
      backup: {every: "${BACKUP}", mode: paused}
volumes:
  data:
configs:
  settings:
    content: |
      dir /data
      appendonly yes
      maxmemory ${MEMORY}mb
      requirepass ${PASSWORD}
