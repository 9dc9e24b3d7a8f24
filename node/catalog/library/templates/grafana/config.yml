name: Grafana
description: Dashboards for metrics and logs.
version: "12.0.2"
category: Monitoring
maintainer: Corral
projectURL: https://grafana.com/oss/grafana/
