nginx-alpine-service:
  image: nginx:1.9-alpine
  ports:
  - 10086:80/tcp
