services:
  vaultwarden:
    image: vaultwarden/server:1.37.4
    environment:
      DOMAIN: https://${DOMAIN}
      ADMIN_TOKEN: ${ADMIN_TOKEN}
      SIGNUPS_ALLOWED: "false"
    volumes: ["data:/data"]
    healthcheck:
      test: [CMD, /healthcheck.sh]
      interval: 10s
      timeout: 5s
      retries: 6
      start_period: 2m
    x-corral:
      domains: ["${DOMAIN}:80"]
      backup: {every: "${BACKUP}", mode: paused}
volumes:
  data:
