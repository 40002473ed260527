# The profile `postgres` of docker-compose.yml.

services:
  postgres:  # for [store] postgres = "postgresql://exchange@postgres/records"
    image: postgres:15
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
