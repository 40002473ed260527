# Three nodes, a FIX, an OUCH, a web and a market-data gateway, the market-data and post-trade processes and the operations page on one network with multicast.
#
#   docker compose up -d --build      (docker-compose 1.29 works as well)
#   FIX client to 127.0.0.1:9001, SenderCompID CLIENT1 .. CLIENT9, TargetCompID EXCH
#   FIX market data at 127.0.0.1:9003, SenderCompID MD1 .. MD3, with ResetSeqNumFlag(141)=Y
#   OUCH client to 127.0.0.1:9101, user OUCH1 .. OUCH9, password "password"
#   ITCH over SoupBinTCP at 127.0.0.1:5301 and GLIMPSE at 127.0.0.1:5201, user GLIMPS, password "password"
#   Page at http://localhost:8080 for: docker compose exec cli exchange users add ann --account ACC1
#   Operations at http://localhost:8090 for: docker compose exec cli exchange users add eve --role operator
#   Simulated traders, with simulated money (docs/reference/traders.md): docker compose --profile traders up -d --build
#   The store in PostgreSQL (docs/reference/containers.md): docker compose --profile postgres up -d --build
#   Prometheus, Alertmanager and Grafana at http://localhost:3000 (docs/operate/monitor.md): docker compose --profile monitoring up -d --build
#   docker compose kill the leader's service: trading goes on. docker compose start brings it back.
#   If only the host reaches the package index: BUILD_NETWORK=host docker compose build
#
# The configuration is deploy/exchange.toml, which the containers read where it is: after a change, restart.
# Ports are published on loopback only: by default the sessions have no passwords, or known ones.

x-configuration: &configuration ./deploy/exchange.toml:/etc/exchange/exchange.toml:ro

x-stay: &stay {EXCHANGE_STAY: "1"}  # a refusal makes a container unhealthy, and no crash loop: deploy/entrypoint

x-huge-pages: &huge-pages
  <<: *stay
  GLIBC_TUNABLES: glibc.malloc.hugetlb=1  # shortens the forks of a node

x-container: &container
  image: replicated-exchange
  pull_policy: never  # node1 builds it for all
  read_only: true  # written are volumes and /tmp
  tmpfs: ["/tmp:size=256m"]
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]
  pids_limit: 512
  mem_limit: 1g
  logging:
    driver: json-file
    options: {max-size: 20m, max-file: "3"}

x-process: &process
  <<: *container
  networks: [exchange]
  restart: unless-stopped  # not after `docker compose kill`
  environment: *stay
  stop_grace_period: 15s
  depends_on:
    certificates: {condition: service_completed_successfully}

x-monitor: &monitor
  profiles: [monitoring]
  restart: unless-stopped
  networks: [exchange]
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]
  mem_limit: 1g

services:
  certificates:  # makes those with which the others meet each other, and ends
    <<: *container
    entrypoint: [python, -m, exchange.container_certificates, /tls]
    user: "0:10001"  # root owns the keys, and the group of the processes may read them
    network_mode: none
    volumes:
      - *configuration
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

  node1:
    <<: *process
    build:
      context: .
      dockerfile: deploy/Dockerfile
      network: "${BUILD_NETWORK:-default}"  # host: if only the host reaches the package index
      args: {COMPILED: "${COMPILED-1}"}  # COMPILED= docker compose up --build: no C compiler is fetched
    command: [node, --id, "1"]
    mem_limit: "${NODE_MEMORY:-3g}"
    environment: *huge-pages
    volumes: ["node1:/data", "node1-tls:/etc/exchange/tls:ro", *configuration]
    ports: ["127.0.0.1:7201:7201"]

  node2:
    <<: *process
    command: [node, --id, "2"]
    mem_limit: "${NODE_MEMORY:-3g}"
    environment: *huge-pages
    volumes: ["node2:/data", "node2-tls:/etc/exchange/tls:ro", *configuration]
    ports: ["127.0.0.1:7202:7202"]

  node3:
    <<: *process
    command: [node, --id, "3"]
    mem_limit: "${NODE_MEMORY:-3g}"
    environment: *huge-pages
    volumes: ["node3:/data", "node3-tls:/etc/exchange/tls:ro", *configuration]
    ports: ["127.0.0.1:7203:7203"]

  gateway-fix:
    <<: *process
    command: [gateway, fix]
    volumes: ["gateway-fix:/data", "gateway-fix-tls:/etc/exchange/tls:ro", *configuration]
    ports: ["127.0.0.1:9001:9001", "127.0.0.1:9201:9201"]

  gateway-ouch:
    <<: *process
    command: [gateway, ouch]
    volumes: ["gateway-ouch:/data", "gateway-ouch-tls:/etc/exchange/tls:ro", *configuration]
    ports: ["127.0.0.1:9101:9101", "127.0.0.1:9202:9202"]

  gateway-web:
    <<: *process
    command: [gateway, web]
    volumes: ["gateway-web:/data", "gateway-web-tls:/etc/exchange/tls:ro", *configuration]
    ports: ["127.0.0.1:8080:8080", "127.0.0.1:8091:8091"]

  marketdata:
    <<: *process
    command: [marketdata]
    volumes: ["marketdata:/data", "marketdata-tls:/etc/exchange/tls:ro", *configuration]
    ports: ["127.0.0.1:8081:8081", "127.0.0.1:5101:5101/udp", "127.0.0.1:5201:5201", "127.0.0.1:5301:5301"]

  gateway-market-data:
    <<: *process
    command: [gateway, market-data]
    volumes: ["gateway-market-data:/data", "gateway-market-data-tls:/etc/exchange/tls:ro", *configuration]
    ports: ["127.0.0.1:9003:9003", "127.0.0.1:9204:9204"]

  posttrade:
    <<: *process
    command: [posttrade]
    environment:
      <<: *stay
      PGPASSWORD: "${POSTGRES_PASSWORD:-password}"  # used if store.postgres is set
    volumes: ["posttrade:/data", "archive:/archive", "posttrade-tls:/etc/exchange/tls:ro", *configuration]
    ports: ["127.0.0.1:8095:8095"]

  postgres:  # for [store] postgres = "postgresql://exchange@postgres/records"
    image: postgres:15
    profiles: [postgres]
    restart: unless-stopped
    networks: [exchange]
    security_opt: ["no-new-privileges:true"]
    shm_size: 256m
    environment:
      POSTGRES_USER: exchange
      POSTGRES_PASSWORD: "${POSTGRES_PASSWORD:-password}"
      POSTGRES_DB: records
    healthcheck: {test: [CMD, pg_isready, --username, exchange, --dbname, records], interval: 10s}
    volumes: ["postgres:/var/lib/postgresql/data"]

  operations:
    <<: *process
    command: [operations]
    volumes: ["operations:/data", "operations-tls:/etc/exchange/tls:ro", *configuration]
    ports: ["127.0.0.1:8090:8090"]

  cli:  # for commands: docker compose exec cli exchange status
    <<: *process
    entrypoint: [sleep, infinity]
    init: true
    healthcheck: {disable: true}  # it has no port
    mem_limit: "${NODE_MEMORY:-3g}"  # backup and verify load a node's state
    environment:
      PGPASSWORD: "${POSTGRES_PASSWORD:-password}"
      EXCHANGE_BACKUP_INCLUDE: "/volumes/node1:/volumes/node2:/volumes/node3:/volumes/gateway-fix:\
        /volumes/gateway-ouch:/volumes/gateway-web:/volumes/marketdata:/volumes/gateway-market-data:\
        /volumes/operations"
    volumes:
      - *configuration
      - ./examples:/examples:ro
      - operator-tls:/etc/exchange/tls:ro
      - posttrade:/data  # the commands for store, ledger and alerts open its files
      - archive:/archive
      - ${BACKUPS:-backups}:/backups  # or a folder of the host that belongs to user 10001
      - node1:/volumes/node1
      - node2:/volumes/node2
      - node3:/volumes/node3
      - gateway-fix:/volumes/gateway-fix
      - gateway-ouch:/volumes/gateway-ouch
      - gateway-web:/volumes/gateway-web
      - marketdata:/volumes/marketdata
      - gateway-market-data:/volumes/gateway-market-data
      - operations:/volumes/operations

  traders:  # an operator beside the OUCH gateway: it adds the traders' accounts, and their password to that folder
    <<: *process
    profiles: [traders]
    command: [traders, --add-accounts, --wait, "120"]
    depends_on:
      gateway-ouch: {condition: service_started}
    healthcheck: {disable: true}  # it has no port
    volumes: ["gateway-ouch:/data", "operator-tls:/etc/exchange/tls:ro", *configuration]

  kafka:  # one broker for trials (docs/reference/kafka.md), for [kafka] brokers = ["kafka:19092"]
    image: apache/kafka:4.1.2
    profiles: [kafka]
    restart: unless-stopped
    networks: [exchange]
    security_opt: ["no-new-privileges:true"]
    mem_limit: 1g
    environment:
      KAFKA_HEAP_OPTS: -Xms256m -Xmx512m
      KAFKA_NODE_ID: "1"
      KAFKA_PROCESS_ROLES: broker,controller
      KAFKA_LISTENERS: HOST://:9092,INSIDE://:19092,CONTROLLER://127.0.0.1:9093
      KAFKA_ADVERTISED_LISTENERS: HOST://127.0.0.1:9092,INSIDE://kafka:19092
      KAFKA_LISTENER_SECURITY_PROTOCOL_MAP: HOST:PLAINTEXT,INSIDE:PLAINTEXT,CONTROLLER:PLAINTEXT
      KAFKA_INTER_BROKER_LISTENER_NAME: INSIDE
      KAFKA_CONTROLLER_LISTENER_NAMES: CONTROLLER
      KAFKA_CONTROLLER_QUORUM_VOTERS: 1@127.0.0.1:9093
      KAFKA_LOG_DIRS: /var/lib/kafka/data
      KAFKA_AUTO_CREATE_TOPICS_ENABLE: "false"
      KAFKA_OFFSETS_TOPIC_REPLICATION_FACTOR: "1"
      KAFKA_TRANSACTION_STATE_LOG_REPLICATION_FACTOR: "1"
      KAFKA_TRANSACTION_STATE_LOG_MIN_ISR: "1"
    volumes: ["kafka:/var/lib/kafka/data"]
    ports: ["127.0.0.1:9092:9092"]

  prometheus:
    <<: *monitor
    image: prom/prometheus:v3.5.0
    volumes: ["prometheus:/prometheus", "./deploy/monitoring:/etc/prometheus:ro"]
    ports: ["127.0.0.1:9090:9090"]

  alertmanager:  # sends nothing until deploy/monitoring/alertmanager.yml has a destination
    <<: *monitor
    image: prom/alertmanager:v0.28.1
    volumes: ["alertmanager:/alertmanager", "./deploy/monitoring:/etc/alertmanager:ro"]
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
    volumes: ["grafana:/var/lib/grafana", "./deploy/monitoring/grafana:/etc/exchange/grafana:ro"]
    ports: ["127.0.0.1:3000:3000"]

networks:
  exchange:
    driver: bridge

volumes:
  prometheus:
  alertmanager:
  grafana:
  kafka:
  node1:
  node2:
  node3:
  gateway-fix:
  gateway-ouch:
  gateway-web:
  marketdata:
  gateway-market-data:
  posttrade:
  archive:
  backups:
  postgres:
  operations:
  authority:
  node1-tls:
  node2-tls:
  node3-tls:
  gateway-fix-tls:
  gateway-ouch-tls:
  gateway-web-tls:
  marketdata-tls:
  gateway-market-data-tls:
  posttrade-tls:
  operations-tls:
  operator-tls:
