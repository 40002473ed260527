# Adds further partitions and their relays to docker-compose.yml. In the root of the checkout:
#
#   echo COMPOSE_FILE=docker-compose.yml:deploy/partitions/docker-compose.yml >>.env
#   docker compose up -d --build --wait
#
# All containers then read deploy/partitions/exchange.toml. `python -m deploy.partitioned` writes
# this file from that one, and replaces your changes. docs/operate/partitions.md has the steps.

x-configuration: &configuration ./deploy/partitions/exchange.toml:/etc/exchange/exchange.toml:ro

x-process: &process
  extends: {file: ./deploy/compose/common.yml, service: process}
  depends_on: {certificates: {condition: service_completed_successfully}}
x-node: &node
  <<: *process
  extends: {file: ./deploy/compose/common.yml, service: node}

services:
  certificates:
    volumes:
      - *configuration
      - relay-tls:/tls/relay
      - relay-2-tls:/tls/relay-2
      - p1-node1-tls:/tls/p1-node-1
      - p1-node2-tls:/tls/p1-node-2
      - p1-node3-tls:/tls/p1-node-3
      - p1-relay-tls:/tls/p1-relay
      - p1-relay-2-tls:/tls/p1-relay-2
      - p1-gateway-ouch-tls:/tls/p1-gateway-ouch-1
      - p1-marketdata-tls:/tls/p1-marketdata
      - p1-gateway-market-data-tls:/tls/p1-gateway-market-data
      - p1-posttrade-tls:/tls/p1-posttrade

  node1: {volumes: [*configuration]}
  node2: {volumes: [*configuration]}
  node3: {volumes: [*configuration]}
  gateway-fix: {volumes: [*configuration]}
  gateway-ouch: {volumes: [*configuration]}
  gateway-web: {volumes: [*configuration]}
  marketdata: {volumes: [*configuration]}
  gateway-market-data: {volumes: [*configuration]}
  posttrade: {volumes: [*configuration]}
  operations: {volumes: [*configuration]}
  traders: {volumes: [*configuration]}

  relay:
    <<: *process
    command: ["run", "relay", "--partition", "0"]
    volumes:
      - *configuration
      - relay:/data
      - relay-tls:/etc/exchange/tls:ro

  relay-2:
    <<: *process
    command: ["run", "relay", "--id", "2", "--partition", "0"]
    volumes:
      - *configuration
      - relay-2:/data
      - relay-2-tls:/etc/exchange/tls:ro

  p1-node1:
    <<: *node
    command: ["run", "node", "--id", "1", "--partition", "1"]
    volumes:
      - *configuration
      - p1-node1:/data
      - p1-node1-tls:/etc/exchange/tls:ro
    ports: ["127.0.0.1:6121:6121"]

  p1-node2:
    <<: *node
    command: ["run", "node", "--id", "2", "--partition", "1"]
    volumes:
      - *configuration
      - p1-node2:/data
      - p1-node2-tls:/etc/exchange/tls:ro
    ports: ["127.0.0.1:6122:6122"]

  p1-node3:
    <<: *node
    command: ["run", "node", "--id", "3", "--partition", "1"]
    volumes:
      - *configuration
      - p1-node3:/data
      - p1-node3-tls:/etc/exchange/tls:ro
    ports: ["127.0.0.1:6123:6123"]

  p1-relay:
    <<: *process
    command: ["run", "relay", "--partition", "1"]
    volumes:
      - *configuration
      - p1-relay:/data
      - p1-relay-tls:/etc/exchange/tls:ro

  p1-relay-2:
    <<: *process
    command: ["run", "relay", "--id", "2", "--partition", "1"]
    volumes:
      - *configuration
      - p1-relay-2:/data
      - p1-relay-2-tls:/etc/exchange/tls:ro

  p1-gateway-ouch:
    <<: *process
    command: ["run", "gateway", "ouch", "--partition", "1"]
    volumes:
      - *configuration
      - p1-gateway-ouch:/data
      - p1-gateway-ouch-tls:/etc/exchange/tls:ro
    ports: ["127.0.0.1:6135:6135", "127.0.0.1:6136:6136"]

  p1-marketdata:
    <<: *process
    command: ["run", "marketdata", "--partition", "1"]
    volumes:
      - *configuration
      - p1-marketdata:/data
      - p1-marketdata-tls:/etc/exchange/tls:ro
    ports: ["127.0.0.1:6155:6155", "127.0.0.1:6161:6161", "127.0.0.1:6157:6157", "127.0.0.1:6153:6153/udp"]

  p1-gateway-market-data:
    <<: *process
    command: ["run", "gateway", "market-data", "--partition", "1"]
    volumes:
      - *configuration
      - p1-gateway-market-data:/data
      - p1-gateway-market-data-tls:/etc/exchange/tls:ro
    ports: ["127.0.0.1:6137:6137", "127.0.0.1:6138:6138"]

  p1-posttrade:
    <<: *process
    command: ["run", "posttrade", "--partition", "1"]
    depends_on: [p1-node1, p1-node2, p1-node3]
    environment: {PGPASSWORD: "${POSTGRES_PASSWORD:-password}"}
    volumes:
      - *configuration
      - posttrade:/data
      - p1-posttrade-tls:/etc/exchange/tls:ro
      - p1-archive:/archive-partition-1
    ports: ["127.0.0.1:6141:6141"]

  cli:
    environment:
      EXCHANGE_BACKUP_INCLUDE: "/volumes/node1:\
        /volumes/node2:\
        /volumes/node3:\
        /volumes/gateway-fix:\
        /volumes/gateway-ouch:\
        /volumes/gateway-web:\
        /volumes/marketdata:\
        /volumes/gateway-market-data:\
        /volumes/operations:\
        /volumes/relay:\
        /volumes/relay-2:\
        /volumes/p1-node1:\
        /volumes/p1-node2:\
        /volumes/p1-node3:\
        /volumes/p1-relay:\
        /volumes/p1-relay-2:\
        /volumes/p1-gateway-ouch:\
        /volumes/p1-marketdata:\
        /volumes/p1-gateway-market-data"
    volumes:
      - *configuration
      - p1-archive:/archive-partition-1
      - relay:/volumes/relay
      - relay-2:/volumes/relay-2
      - p1-node1:/volumes/p1-node1
      - p1-node2:/volumes/p1-node2
      - p1-node3:/volumes/p1-node3
      - p1-relay:/volumes/p1-relay
      - p1-relay-2:/volumes/p1-relay-2
      - p1-gateway-ouch:/volumes/p1-gateway-ouch
      - p1-marketdata:/volumes/p1-marketdata
      - p1-gateway-market-data:/volumes/p1-gateway-market-data

  prometheus:
    volumes:
      - ./deploy/partitions/targets.json:/etc/prometheus/targets/containers.json:ro

volumes:
  relay:
  relay-2:
  p1-node1:
  p1-node2:
  p1-node3:
  p1-relay:
  p1-relay-2:
  p1-gateway-ouch:
  p1-marketdata:
  p1-gateway-market-data:
  p1-archive:
  relay-tls:
  relay-2-tls:
  p1-node1-tls:
  p1-node2-tls:
  p1-node3-tls:
  p1-relay-tls:
  p1-relay-2-tls:
  p1-gateway-ouch-tls:
  p1-marketdata-tls:
  p1-gateway-market-data-tls:
  p1-posttrade-tls:
