# For a stack that follows a branch. The password is not in the repository, so it is a secret of the environment.
secrets:
  db_password:
    external: true
    name: shop_db_password
