name: Vaultwarden
description: A password manager's server, for Bitwarden's clients.
version: "1.37.4"
category: Security
maintainer: Corral
projectURL: https://github.com/dani-garcia/vaultwarden
