services:
  mariadb:
    image: mariadb:11.4
    environment:
      MARIADB_DATABASE: ${DATABASE}
      MARIADB_USER: ${USERNAME}
      MARIADB_PASSWORD: ${PASSWORD}
      MARIADB_ROOT_PASSWORD: ${ROOT_PASSWORD}
      MARIADB_AUTO_UPGRADE: "1"
    volumes: ["data:/var/lib/mysql"]
    stop_grace_period: 1m
    healthcheck:
      test: [CMD, healthcheck.sh, --connect, --innodb_initialized]
      interval: 10s
      timeout: 5s
      retries: 6
      start_period: 5m
    x-corral:
      backup: {every: "${BACKUP}", mode: paused}
volumes:
  data:
