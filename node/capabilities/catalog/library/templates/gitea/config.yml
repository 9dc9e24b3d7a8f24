name: Gitea
description: Git repositories with issues and pull requests.
version: "1.27"
category: Development
maintainer: Corral
projectURL: https://about.gitea.com
