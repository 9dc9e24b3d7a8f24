name: Grafana
description: Dashboards for metrics and logs.
version: "12.4"
category: Monitoring
maintainer: Corral
projectURL: https://grafana.com/oss/grafana/
