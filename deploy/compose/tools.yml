# The two services of docker-compose.yml that are no process of the exchange.

services:
  certificates:  # makes the certificates for TLS between the processes, and ends
    extends: {file: common.yml, service: job}
    entrypoint: [python, -m, replicated_exchange.exchange.container_certificates, /tls]
    user: "0:10001"  # root owns the keys, and the group of the processes may read them
    volumes:
      - ../exchange.toml:/etc/exchange/exchange.toml:ro
      - added:/etc/exchange/added:ro
      - authority:/tls/authority
      - node1-tls:/tls/node-1
      - node2-tls:/tls/node-2
      - node3-tls:/tls/node-3
      - gateway-fix-tls:/tls/gateway-fix
      - gateway-ouch-tls:/tls/gateway-ouch-1
      - gateway-web-tls:/tls/gateway-web-1
      - marketdata-tls:/tls/marketdata
      - gateway-market-data-tls:/tls/gateway-market-data
      - posttrade-tls:/tls/posttrade
      - operations-tls:/tls/operations
      - operator-tls:/tls/operator

  cli:  # for commands: docker compose exec cli exchange status
    extends: {file: common.yml, service: process}
    entrypoint: [sh, -c, "entrypoint --version >/dev/null; exec sleep infinity"]  # the first links exchange.toml
    init: true
    healthcheck:  # lets `up --wait` wait for the first leader. Later checks start no Python
      test: "test -e /tmp/led || { exchange status && touch /tmp/led; }"
      interval: 10s
      timeout: 60s
      start_period: 10m
    mem_limit: "${NODE_MEMORY:-3g}"  # backup and verify load a node's state
    environment:
      PGPASSWORD: "${POSTGRES_PASSWORD:-password}"
      EXCHANGE_BACKUP_INCLUDE: "/volumes/node1:/volumes/node2:/volumes/node3:/volumes/gateway-fix:\
        /volumes/gateway-ouch:/volumes/gateway-web:/volumes/marketdata:/volumes/gateway-market-data:\
        /volumes/operations"
    volumes:
      - ../../examples:/examples:ro
      - added:/etc/exchange/added
      - operator-tls:/etc/exchange/tls:ro
      - posttrade:/data  # the commands for store, ledger and alerts open its files
      - archive:/archive
      - node1:/volumes/node1
      - node2:/volumes/node2
      - node3:/volumes/node3
      - gateway-fix:/volumes/gateway-fix
      - gateway-ouch:/volumes/gateway-ouch
      - gateway-web:/volumes/gateway-web
      - marketdata:/volumes/marketdata
      - gateway-market-data:/volumes/gateway-market-data
      - operations:/volumes/operations
