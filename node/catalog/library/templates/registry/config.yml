name: Image registry
description: A registry for Docker images, with one login.
version: "2.8.3"
category: Development
maintainer: Corral
projectURL: https://distribution.github.io/distribution/
