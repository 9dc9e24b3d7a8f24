# Runs the shop on the stack of ../postgres-ha instead of a database of its own.
services:
  db: !reset null
  web:
    external_links: [postgres/primary:db]
  migrate:
    external_links: [postgres/primary:db]
    depends_on: !reset null

volumes:
  data: !reset null

secrets:
  db_password:
    file: ../postgres-ha/secrets/db_password
