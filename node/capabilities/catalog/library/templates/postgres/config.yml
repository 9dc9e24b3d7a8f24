name: PostgreSQL
description: A relational database.
version: "17"
category: Databases
maintainer: Corral
projectURL: https://www.postgresql.org
