services:
  web:
    build: .
    init: true
    scale: 2
    volumes: [./greeting.conf:/etc/greeting.conf]
    depends_on: [db]
    x-corral: {domains: ["visits.internal:80"]}
  db:
    image: redis:alpine
    volumes: [data:/data]
volumes:
  data:
