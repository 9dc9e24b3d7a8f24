services:
  wordpress:
    image: wordpress:7-apache
    environment:
      WORDPRESS_DB_HOST: db
      WORDPRESS_DB_NAME: wordpress
      WORDPRESS_DB_USER: wordpress
      WORDPRESS_DB_PASSWORD: ${DB_PASSWORD}
    volumes: ["site:/var/www/html"]
    depends_on:
      db: {condition: service_healthy}
    healthcheck:
      test: [CMD, curl, -fsS, -o, /dev/null, "http://localhost/wp-includes/images/blank.gif"]
      interval: 10s
      timeout: 5s
      retries: 6
      start_period: 2m
    x-corral:
      domains: ["${CORRAL_SCHEME}://${DOMAIN}:80"]
      backup: {every: "${BACKUP}", mode: live}
  db:
    image: mariadb:11.4
    environment:
      MARIADB_DATABASE: wordpress
      MARIADB_USER: wordpress
      MARIADB_PASSWORD: ${DB_PASSWORD}
      MARIADB_RANDOM_ROOT_PASSWORD: "1"
      MARIADB_AUTO_UPGRADE: "1"
    volumes: ["db:/var/lib/mysql"]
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
  site:
  db:
