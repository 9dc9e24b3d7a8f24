services:
  memcached:
    image: memcached:1.6-alpine
    command: [memcached, -m, "${MEMORY}"]
    health_check: {port: 11211}
