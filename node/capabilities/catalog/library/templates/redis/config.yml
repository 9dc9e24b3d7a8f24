name: Redis
description: A store for keys and values, in memory and on disk.
version: "7.4"
category: Databases
maintainer: Corral
projectURL: https://redis.io
