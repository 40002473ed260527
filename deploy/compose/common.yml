# The settings that the containers of the exchange share. Other files extend these services.

services:
  container:
    image: replicated-exchange
    pull_policy: never  # node1 builds it for all
    read_only: true  # except for volumes and /tmp
    tmpfs: ["/tmp:size=256m"]
    cap_drop: [ALL]
    security_opt: ["no-new-privileges:true"]
    pids_limit: 512
    mem_limit: 1g
    logging:
      driver: json-file
      options: {max-size: 20m, max-file: "3"}

  process:
    extends: {service: container}
    networks: [exchange]
    restart: unless-stopped  # not after `docker compose kill`
    environment: {EXCHANGE_STAY: "1"}  # a refusal makes a container unhealthy, and no crash loop: deploy/entrypoint
    stop_grace_period: 30s  # the post-trade process flushes the archive for up to 20 s
    volumes:
      - ../exchange.toml:/etc/exchange/exchange.toml:ro  # chooses the file; an override may mount another one
      - ..:/deploy:ro  # has its present content, however an editor saves it: deploy/entrypoint
      - added:/etc/exchange/added:ro  # the sessions of `exchange sessions add`

  node:
    extends: {service: process}
    mem_limit: "${NODE_MEMORY:-3g}"
    environment: {GLIBC_TUNABLES: glibc.malloc.hugetlb=1}  # shortens the forks of a node

  job:  # runs once, before the processes
    extends: {service: container}
    network_mode: none
    tmpfs: [/data]  # the image would get an anonymous volume here
