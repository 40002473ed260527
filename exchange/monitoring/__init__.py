"""The files for Prometheus, Alertmanager and Grafana (docs/reference/monitoring.md)."""
