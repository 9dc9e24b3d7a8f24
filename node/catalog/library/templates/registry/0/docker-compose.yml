services:
  registry:
    image: registry:2.8.3
    environment:
      REGISTRY_AUTH: htpasswd
      REGISTRY_AUTH_HTPASSWD_REALM: registry
      REGISTRY_AUTH_HTPASSWD_PATH: /auth/htpasswd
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
    image: httpd:2.4.63-alpine
    environment:
      USERNAME: ${USERNAME}
      PASSWORD: ${PASSWORD}
    volumes: ["auth:/auth"]
    command: [sh, -c, 'printenv PASSWORD | htpasswd -Bci /auth/htpasswd "$$USERNAME"']
    restart: on-failure
volumes:
  data:
  auth:
