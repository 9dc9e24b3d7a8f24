name: Gitea
description: Git repositories with issues and pull requests.
version: "28"
category: Development
maintainer: Corral
projectURL: https://about.gitea.com
