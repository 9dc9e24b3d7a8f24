"""The Prometheus endpoint `/metrics`, with configuration files for Prometheus and Grafana."""
