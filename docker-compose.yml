# Three nodes, a FIX, an OUCH, a web and a market-data gateway, the market-data process and the operations page on one network with multicast.
#
#   docker compose up -d --build      (docker-compose 1.29 works as well)
#   FIX client to 127.0.0.1:9001, SenderCompID CLIENT1 .. CLIENT9, TargetCompID EXCH
#   FIX market data at 127.0.0.1:9003, SenderCompID MD1 .. MD3, with ResetSeqNumFlag(141)=Y
#   OUCH client to 127.0.0.1:9101, user OUCH1 .. OUCH9, password "password"
#   ITCH over SoupBinTCP at 127.0.0.1:5301 and GLIMPSE at 127.0.0.1:5201, user GLIMPS, password "password"
#   Page at http://localhost:8080 for: docker compose exec node1 exchange users add ann --account ACC1
#   Operations at http://localhost:8090 for: docker compose exec node1 exchange users add eve --role operator
#   Simulated traders, with simulated money (docs/traders.md): docker compose --profile traders up -d --build
#   docker kill the leader's container: trading goes on. docker start brings it back.
#
# The configuration is deploy/exchange.toml, which the containers read where it is: after a change, restart.
# Ports are published on loopback only: by default the sessions have no passwords, or known ones.

x-configuration: &configuration ./deploy/exchange.toml:/etc/exchange/exchange.toml:ro

x-huge-pages: &huge-pages {GLIBC_TUNABLES: glibc.malloc.hugetlb=1}  # shortens the forks of a node

x-container: &container
  image: replicated-exchange
  pull_policy: never  # node1 builds it for all
  read_only: true  # written are volumes and /tmp
  tmpfs: ["/tmp:size=256m"]
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]
  pids_limit: 128
  mem_limit: 1g
  logging:
    driver: json-file
    options: {max-size: 20m, max-file: "3"}

x-process: &process
  <<: *container
  networks: [exchange]
  stop_grace_period: 15s
  depends_on:
    certificates: {condition: service_completed_successfully}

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
      - operations-tls:/tls/operations
      - traders-tls:/tls/operator

  node1:
    <<: *process
    build:
      context: .
      dockerfile: deploy/Dockerfile
      network: host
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

  operations:
    <<: *process
    command: [operations]
    volumes: ["operations:/data", "operations-tls:/etc/exchange/tls:ro", *configuration]
    ports: ["127.0.0.1:8090:8090"]

  traders:  # an operator beside the OUCH gateway: it adds the traders' accounts, and their password to that folder
    <<: *process
    profiles: [traders]
    command: [traders, --add-accounts, --wait, "120"]
    depends_on:
      gateway-ouch: {condition: service_started}
    healthcheck: {disable: true}  # it has no port
    volumes: ["gateway-ouch:/data", "traders-tls:/etc/exchange/tls:ro", *configuration]

networks:
  exchange:
    driver: bridge

volumes:
  node1:
  node2:
  node3:
  gateway-fix:
  gateway-ouch:
  gateway-web:
  marketdata:
  gateway-market-data:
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
  operations-tls:
  traders-tls:
