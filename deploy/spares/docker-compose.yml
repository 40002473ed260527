# Adds a spare or a second process for every kind of client to docker-compose.yml. In the root of the checkout:
#
#   echo COMPOSE_FILE=docker-compose.yml:deploy/spares/docker-compose.yml >>.env
#   docker compose up -d --build --wait
#
# All containers then read deploy/spares/exchange.toml. docs/operate/docker-compose.md has the ports.
#
# The label exchange.machine divides the containers into three groups, any one of which may be lost:
#   docker ps -q --filter label=exchange.machine=2 | xargs -r docker kill
# Compose itself runs all of them on one host.

x-configuration: &configuration ./deploy/spares/exchange.toml:/etc/exchange/exchange.toml:ro

x-machines:
  - &machine-1 {labels: {exchange.machine: "1"}, volumes: [*configuration]}
  - &machine-2 {labels: {exchange.machine: "2"}, volumes: [*configuration]}
  - &machine-3 {labels: {exchange.machine: "3"}, volumes: [*configuration]}

x-process: &process
  extends: {file: ./deploy/compose/common.yml, service: process}
  depends_on: {certificates: {condition: service_completed_successfully}}

x-page: &page
  depends_on:
    certificates: {condition: service_completed_successfully}
    keys: {condition: service_completed_successfully}

services:
  certificates:
    volumes:
      - *configuration
      - gateway-fix-spare-tls:/tls/gateway-fix-spare
      - gateway-drop-copy-tls:/tls/gateway-drop-copy
      - gateway-drop-copy-spare-tls:/tls/gateway-drop-copy-spare
      - gateway-ouch-2-tls:/tls/gateway-ouch-2
      - gateway-web-2-tls:/tls/gateway-web-2
      - marketdata-2-tls:/tls/marketdata-2
      - gateway-market-data-2-tls:/tls/gateway-market-data-2
      - posttrade-spare-tls:/tls/posttrade-spare
      - operations-2-tls:/tls/operations-2

  keys:  # gives both containers of a page the same keys of logins and second factors, and ends
    extends: {file: ./deploy/compose/common.yml, service: job}
    entrypoint: [python, -m, replicated_exchange.exchange.container_keys, /keys]
    volumes:  # the image has these folders, so that a new volume belongs to its user
      - gateway-web:/keys/web/1
      - gateway-web-2:/keys/web/2
      - operations:/keys/operations/1
      - operations-2:/keys/operations/2

  # --- machine 1 ---

  node1: *machine-1
  gateway-fix: *machine-1
  gateway-web: {<<: [*page, *machine-1]}
  gateway-market-data: *machine-1

  gateway-drop-copy-spare:
    <<: [*process, *machine-1]
    command: [gateway, drop-copy, --spare]
    volumes: ["gateway-drop-copy-spare:/data", "gateway-drop-copy-spare-tls:/etc/exchange/tls:ro", *configuration]
    ports: ["127.0.0.1:9052:9052", "127.0.0.1:9253:9253"]

  marketdata-2:
    <<: [*process, *machine-1]
    command: [marketdata, --id, "2"]
    volumes: ["marketdata-2:/data", "marketdata-2-tls:/etc/exchange/tls:ro", *configuration]
    ports: ["127.0.0.1:8083:8083", "127.0.0.1:5102:5102/udp", "127.0.0.1:5202:5202", "127.0.0.1:5302:5302"]

  operations-2:
    <<: [*page, *process, *machine-1]
    command: [operations, --id, "2"]
    volumes: ["operations-2:/data", "operations-2-tls:/etc/exchange/tls:ro", *configuration]
    ports: ["127.0.0.1:8093:8093"]

  # --- machine 2 ---

  node2: *machine-2
  gateway-ouch: *machine-2
  marketdata: *machine-2

  gateway-fix-spare:
    <<: [*process, *machine-2]
    command: [gateway, fix, --spare]
    volumes: ["gateway-fix-spare:/data", "gateway-fix-spare-tls:/etc/exchange/tls:ro", *configuration]
    ports: ["127.0.0.1:9051:9051", "127.0.0.1:9251:9251"]

  gateway-drop-copy:
    <<: [*process, *machine-2]
    command: [gateway, drop-copy]
    volumes: ["gateway-drop-copy:/data", "gateway-drop-copy-tls:/etc/exchange/tls:ro", *configuration]
    ports: ["127.0.0.1:9002:9002", "127.0.0.1:9203:9203"]

  gateway-market-data-2:
    <<: [*process, *machine-2]
    command: [gateway, market-data, --id, "2"]
    volumes: ["gateway-market-data-2:/data", "gateway-market-data-2-tls:/etc/exchange/tls:ro", *configuration]
    ports: ["127.0.0.1:9053:9053", "127.0.0.1:9254:9254"]

  posttrade-spare:
    <<: [*process, *machine-2]
    command: [posttrade, --spare]
    depends_on: [node1, node2, node3]  # they stop after it, so that the archive gets their last events
    environment: {PGPASSWORD: "${POSTGRES_PASSWORD:-password}"}
    volumes: ["posttrade-spare:/data", "archive:/archive", "posttrade-spare-tls:/etc/exchange/tls:ro", *configuration]
    ports: ["127.0.0.1:8097:8097"]

  # --- machine 3 ---

  node3: *machine-3
  posttrade: *machine-3
  operations: {<<: [*page, *machine-3]}

  gateway-ouch-2:
    <<: [*process, *machine-3]
    command: [gateway, ouch, --id, "2"]
    volumes: ["gateway-ouch-2:/data", "gateway-ouch-2-tls:/etc/exchange/tls:ro", *configuration]
    ports: ["127.0.0.1:9102:9102", "127.0.0.1:9252:9252"]

  gateway-web-2:
    <<: [*page, *process, *machine-3]
    command: [gateway, web, --id, "2"]
    volumes: ["gateway-web-2:/data", "gateway-web-2-tls:/etc/exchange/tls:ro", *configuration]
    ports: ["127.0.0.1:8082:8082", "127.0.0.1:8092:8092"]

  # --- on no machine ---

  cli:
    environment:
      EXCHANGE_BACKUP_INCLUDE: "/volumes/node1:/volumes/node2:/volumes/node3:\
        /volumes/gateway-fix:/volumes/gateway-fix-spare:\
        /volumes/gateway-drop-copy:/volumes/gateway-drop-copy-spare:\
        /volumes/gateway-ouch:/volumes/gateway-ouch-2:/volumes/gateway-web:/volumes/gateway-web-2:\
        /volumes/marketdata:/volumes/marketdata-2:\
        /volumes/gateway-market-data:/volumes/gateway-market-data-2:\
        /volumes/operations:/volumes/operations-2:/volumes/posttrade-spare"
    volumes:
      - *configuration
      - gateway-drop-copy:/volumes/gateway-drop-copy
      - gateway-drop-copy-spare:/volumes/gateway-drop-copy-spare
      - gateway-fix-spare:/volumes/gateway-fix-spare
      - gateway-market-data-2:/volumes/gateway-market-data-2
      - gateway-ouch-2:/volumes/gateway-ouch-2
      - gateway-web-2:/volumes/gateway-web-2
      - marketdata-2:/volumes/marketdata-2
      - operations-2:/volumes/operations-2
      - posttrade-spare:/volumes/posttrade-spare

  traders:
    volumes: [*configuration]

  prometheus:
    volumes: ["./deploy/spares/targets.json:/etc/prometheus/targets/containers.json:ro"]

volumes:
  gateway-drop-copy:
  gateway-drop-copy-spare:
  gateway-fix-spare:
  gateway-market-data-2:
  gateway-ouch-2:
  gateway-web-2:
  marketdata-2:
  operations-2:
  posttrade-spare:
  gateway-drop-copy-tls:
  gateway-drop-copy-spare-tls:
  gateway-fix-spare-tls:
  gateway-market-data-2-tls:
  gateway-ouch-2-tls:
  gateway-web-2-tls:
  marketdata-2-tls:
  operations-2-tls:
  posttrade-spare-tls:
