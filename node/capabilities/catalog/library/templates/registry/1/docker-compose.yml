services:
  registry:
    image: registry:3.1
    environment:
      REGISTRY_AUTH: htpasswd
      REGISTRY_AUTH_HTPASSWD_REALM: registry
      REGISTRY_AUTH_HTPASSWD_PATH: /auth/htpasswd
      # The image's own settings are for development: a debug log, and a debug server without a login.
      REGISTRY_LOG_LEVEL: info
      REGISTRY_HTTP_DEBUG_ADDR: 127.0.0.1:5001
      REGISTRY_HTTP_RELATIVEURLS: "true"
      REGISTRY_STORAGE_DELETE_ENABLED: "true"
    volumes: ["data:/var/lib/registry", "auth:/auth:ro"]
    depends_on:
      login: {condition: service_completed_successfully}
    healthcheck:
      test: [CMD, wget, -q, -O, /dev/null, "http://127.0.0.1:5000/"]
      interval: 10s
      timeout: 5s
      retries: 6
      start_period: 30s
    x-corral:
      domains: ["${DOMAIN}:5000"]
      backup: {every: "${BACKUP}", mode: live}
  # The registry reads only bcrypt hashes, and its image has no program that makes one.
  login:
    image: httpd:2.4-alpine
    environment:
      USERNAME: ${USERNAME}
      PASSWORD: ${PASSWORD}
    volumes: ["auth:/auth"]
    command: [sh, -c, 'printenv PASSWORD | htpasswd -Bci /auth/htpasswd "$$USERNAME"']
    restart: on-failure
volumes:
  data:
  auth:
