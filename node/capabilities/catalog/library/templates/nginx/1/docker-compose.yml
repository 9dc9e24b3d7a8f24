services:
  web:
    image: nginx:1.30-alpine
    volumes: ["site:/srv/site"]
    configs:
      - {source: settings, target: /etc/nginx/nginx.conf}
      - {source: page, target: /srv/start/index.html}
    healthcheck:
      test: [CMD, wget, -q, -O, /dev/null, "http://127.0.0.1/"]
      interval: 10s
      timeout: 5s
      retries: 6
      start_period: 30s
    x-corral:
      domains: ["${CORRAL_SCHEME}://${DOMAIN}:80"]
      backup: {every: "${BACKUP}", mode: live}
volumes:
  site:
configs:
  page:
    content: ${PAGE}
  settings:
    content: |
      events {}
      http {
        include /etc/nginx/mime.types;
        charset utf-8;
        server_tokens off;
        absolute_redirect off;
        access_log off;
        server {
          listen 80;
          root /srv;
          location = / { try_files /site/index.html /start/index.html =404; }
          location / { root /srv/site; }
        }
      }
