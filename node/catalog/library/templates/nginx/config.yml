name: Static site
description: Files that nginx serves under a domain.
version: "1.28.0"
category: Web
maintainer: Corral
projectURL: https://nginx.org
