"""The files for Prometheus, Alertmanager and Grafana (docs/monitoring.md)."""
