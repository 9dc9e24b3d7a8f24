name: Image registry
description: A registry for Docker images, with one login.
version: "3.1"
category: Development
maintainer: Corral
projectURL: https://distribution.github.io/distribution/
