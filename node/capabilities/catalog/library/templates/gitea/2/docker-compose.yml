services:
  gitea:
    image: gitea/gitea:28
    environment:
      GITEA__database__DB_TYPE: sqlite3
      GITEA__server__DOMAIN: ${DOMAIN}
      GITEA__server__ROOT_URL: ${CORRAL_SCHEME}://${DOMAIN}/
      GITEA__server__DISABLE_SSH: "true"
      GITEA__service__DISABLE_REGISTRATION: "true"
    volumes: ["data:/data"]
    healthcheck:
      test: [CMD, curl, -fsS, -o, /dev/null, "http://localhost:3000/api/healthz"]
      interval: 10s
      timeout: 5s
      retries: 6
      start_period: 5m
    x-corral:
      domains: ["${CORRAL_SCHEME}://${DOMAIN}:3000"]
      backup: {every: "${BACKUP}", mode: paused}
volumes:
  data:
