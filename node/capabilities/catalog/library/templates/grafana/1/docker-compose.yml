services:
  grafana:
    image: grafana/grafana:12.4
    environment:
      GF_SERVER_ROOT_URL: ${CORRAL_SCHEME}://${DOMAIN}/
      GF_SECURITY_ADMIN_PASSWORD: ${ADMIN_PASSWORD}
    volumes: ["data:/var/lib/grafana"]
    healthcheck:
      test: [CMD, wget, -q, -O, /dev/null, "http://127.0.0.1:3000/api/health"]
      interval: 10s
      timeout: 5s
      retries: 6
      start_period: 5m
    x-corral:
      domains: ["${CORRAL_SCHEME}://${DOMAIN}:3000"]
      backup: {every: "${BACKUP}", mode: paused}
volumes:
  data:
