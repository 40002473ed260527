# An exchange with three nodes: docker compose up -d --build --wait
# Its configuration is deploy/exchange.toml, and its guide docs/operate/docker-compose.md.
# Only the host reaches the ports, because the sample clients have known passwords or none.

x-process: &process
  extends: {file: ./deploy/compose/common.yml, service: process}
  depends_on: {certificates: {condition: service_completed_successfully}}
x-node: &node
  <<: *process
  extends: {file: ./deploy/compose/common.yml, service: node}

services:
  # The nodes match the orders. Any one of them may fail.
  node1:
    <<: *node
    command: [node, --id, "1"]
    volumes: ["node1:/data", "node1-tls:/etc/exchange/tls:ro"]
    ports: ["127.0.0.1:7201:7201"]
    build:  # the image of all services
      context: .
      dockerfile: deploy/Dockerfile
      network: "${BUILD_NETWORK:-default}"  # host: if only the host reaches the package index
      args: {COMPILED: "${COMPILED-1}"}  # COMPILED= docker compose up --build: no C compiler is fetched
  node2:
    <<: *node
    command: [node, --id, "2"]
    volumes: ["node2:/data", "node2-tls:/etc/exchange/tls:ro"]
    ports: ["127.0.0.1:7202:7202"]
  node3:
    <<: *node
    command: [node, --id, "3"]
    volumes: ["node3:/data", "node3-tls:/etc/exchange/tls:ro"]
    ports: ["127.0.0.1:7203:7203"]

  # Order entry
  gateway-fix:  # SenderCompID CLIENT1 to CLIENT9, TargetCompID EXCH
    <<: *process
    command: [gateway, fix]
    volumes: ["gateway-fix:/data", "gateway-fix-tls:/etc/exchange/tls:ro"]
    ports: ["127.0.0.1:9001:9001", "127.0.0.1:9201:9201"]
  gateway-ouch:  # users OUCH1 to OUCH9, password "password"
    <<: *process
    command: [gateway, ouch]
    volumes: ["gateway-ouch:/data", "gateway-ouch-tls:/etc/exchange/tls:ro"]
    ports: ["127.0.0.1:9101:9101", "127.0.0.1:9202:9202"]
  gateway-web:  # the trading page, REST and WebSocket
    <<: *process
    command: [gateway, web]
    volumes: ["gateway-web:/data", "gateway-web-tls:/etc/exchange/tls:ro"]
    ports: ["127.0.0.1:8080:8080", "127.0.0.1:8091:8091"]

  # Market data
  marketdata:  # HTTP, re-requests, GLIMPSE and ITCH
    <<: *process
    command: [marketdata]
    volumes: ["marketdata:/data", "marketdata-tls:/etc/exchange/tls:ro"]
    ports: ["127.0.0.1:8081:8081", "127.0.0.1:5101:5101/udp", "127.0.0.1:5201:5201", "127.0.0.1:5301:5301"]
  gateway-market-data:  # FIX, SenderCompID MD1 to MD3
    <<: *process
    command: [gateway, market-data]
    volumes: ["gateway-market-data:/data", "gateway-market-data-tls:/etc/exchange/tls:ro"]
    ports: ["127.0.0.1:9003:9003", "127.0.0.1:9204:9204"]

  # Records and operation
  posttrade:
    <<: *process
    command: [posttrade]
    depends_on: [node1, node2, node3]  # they stop after it, so that the archive gets their last events
    environment: {PGPASSWORD: "${POSTGRES_PASSWORD:-password}"}  # used if store.postgres is set
    volumes: ["posttrade:/data", "archive:/archive", "posttrade-tls:/etc/exchange/tls:ro"]
    ports: ["127.0.0.1:8095:8095"]
  operations:
    <<: *process
    command: [operations]
    volumes: ["operations:/data", "operations-tls:/etc/exchange/tls:ro"]
    ports: ["127.0.0.1:8090:8090"]
  cli:  # for commands: docker compose exec cli exchange status
    <<: *process
    extends: {file: ./deploy/compose/tools.yml, service: cli}
    volumes: ["${BACKUPS:-backups}:/backups"]  # or a folder of the host that belongs to user 10001
  certificates:
    extends: {file: ./deploy/compose/tools.yml, service: certificates}

  # Optional: docker compose --profile NAME up -d --wait
  traders: {profiles: [traders], extends: {file: ./deploy/compose/traders.yml, service: traders}, depends_on: [gateway-ouch]}
  postgres: {profiles: [postgres], extends: {file: ./deploy/compose/postgres.yml, service: postgres}}
  kafka: {profiles: [kafka], extends: {file: ./deploy/compose/kafka.yml, service: kafka}}
  prometheus: {profiles: [monitoring], extends: {file: ./deploy/compose/monitoring.yml, service: prometheus}}
  alertmanager: {profiles: [monitoring], extends: {file: ./deploy/compose/monitoring.yml, service: alertmanager}}
  grafana: {profiles: [monitoring], extends: {file: ./deploy/compose/monitoring.yml, service: grafana}}

networks:
  exchange: {driver: bridge}

volumes: {
  node1, node2, node3, gateway-fix, gateway-ouch, gateway-web, marketdata, gateway-market-data,
  posttrade, operations, archive, backups, added,
  node1-tls, node2-tls, node3-tls, gateway-fix-tls, gateway-ouch-tls, gateway-web-tls, marketdata-tls,
  gateway-market-data-tls, posttrade-tls, operations-tls, operator-tls, authority,
  postgres, kafka, kafka-config, kafka-secrets, prometheus, alertmanager, grafana }
