name: Memcached
description: A cache in memory.
version: "1.6"
category: Databases
maintainer: Corral
projectURL: https://memcached.org
