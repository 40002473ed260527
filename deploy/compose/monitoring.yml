# The profile `monitoring` of docker-compose.yml (docs/operate/monitor.md).

x-monitor: &monitor
  restart: unless-stopped
  networks: [exchange]
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]
  mem_limit: 1g

services:
  prometheus:
    <<: *monitor
    image: prom/prometheus:v3.5.0
    volumes: ["prometheus:/prometheus", "../monitoring:/etc/prometheus:ro"]
    ports: ["127.0.0.1:9090:9090"]

  alertmanager:  # sends nothing until deploy/monitoring/alertmanager.yml has a destination
    <<: *monitor
    image: prom/alertmanager:v0.28.1
    volumes: ["alertmanager:/alertmanager", "../monitoring:/etc/alertmanager:ro"]
    ports: ["127.0.0.1:9093:9093"]

  grafana:
    <<: *monitor
    image: grafana/grafana:11.6.0
    environment:
      GF_SECURITY_ADMIN_PASSWORD: "${GRAFANA_PASSWORD:-password}"
      GF_PATHS_PROVISIONING: /etc/exchange/grafana/provisioning
      GF_DASHBOARDS_DEFAULT_HOME_DASHBOARD_PATH: /etc/exchange/grafana/dashboards/objectives.json
      GF_ANALYTICS_REPORTING_ENABLED: "false"
      GF_ANALYTICS_CHECK_FOR_UPDATES: "false"
      GF_ANALYTICS_CHECK_FOR_PLUGIN_UPDATES: "false"
      GF_PLUGINS_PREINSTALL_DISABLED: "true"
      GF_NEWS_NEWS_FEED_ENABLED: "false"
    volumes: ["grafana:/var/lib/grafana", "../monitoring/grafana:/etc/exchange/grafana:ro"]
    ports: ["127.0.0.1:3000:3000"]
