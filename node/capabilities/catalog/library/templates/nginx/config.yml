name: Static site
description: Files that nginx serves under a domain.
version: "1.30"
category: Web
maintainer: Corral
projectURL: https://nginx.org
