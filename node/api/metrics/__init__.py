"""`/metrics`: what a host tells Prometheus, and the files with which to set that up."""
