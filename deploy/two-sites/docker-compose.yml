# Two sites and a witness on one machine, for the drill of docs/operate/disaster-recovery.md.
#
#   docker compose -f deploy/two-sites/docker-compose.yml up -d --build --wait
#   FIX client to 127.0.0.1:9001 (east) or 127.0.0.1:9011 (west), SenderCompID CLIENT1, TargetCompID EXCH
#   OUCH client to 127.0.0.1:9101 (east) or 127.0.0.1:9111 (west), user OUCH1, password "password"
#
# One container stands for a whole site, so that one command destroys it. A real site has a machine for each node.

x-container: &container
  image: replicated-exchange
  pull_policy: never  # east builds it for all
  read_only: true
  tmpfs: ["/tmp:size=256m"]
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]
  restart: unless-stopped  # not after `docker compose kill`
  environment: {EXCHANGE_STAY: "1"}  # a replaced site stays down, and unhealthy: deploy/entrypoint
  stop_grace_period: 30s
  networks: [sites]

services:
  east:
    <<: *container
    build:
      context: ../..
      dockerfile: deploy/Dockerfile
      network: "${BUILD_NETWORK:-default}"  # host: if only the host reaches the package index
      args: {COMPILED: "${COMPILED-1}"}
    command: [up]
    volumes: ["east:/data", "./east.toml:/etc/exchange/exchange.toml:ro", ".:/deploy:ro"]
    ports: ["127.0.0.1:9001:9001", "127.0.0.1:9101:9101"]

  west:
    <<: *container
    command: [up]
    volumes: ["west:/data", "./west.toml:/etc/exchange/exchange.toml:ro", ".:/deploy:ro"]
    ports: ["127.0.0.1:9011:9001", "127.0.0.1:9111:9101"]

  witness:  # it can use the file of either site
    <<: *container
    command: [witness]
    volumes: ["witness:/data", "./east.toml:/etc/exchange/exchange.toml:ro", ".:/deploy:ro"]

networks:
  sites:
    driver: bridge

volumes:
  east:
  west:
  witness:
