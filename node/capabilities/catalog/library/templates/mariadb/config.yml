name: MariaDB
description: A relational database for programs that expect MySQL.
version: "11.4"
category: Databases
maintainer: Corral
projectURL: https://mariadb.org
