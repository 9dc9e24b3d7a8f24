name: Uptime Kuma
description: Watches sites and ports, and tells you when they are down.
version: "2"
category: Monitoring
maintainer: Corral
projectURL: https://github.com/louislam/uptime-kuma
