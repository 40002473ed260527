# The profile `traders` of docker-compose.yml (docs/use/simulated-market.md).

services:
  traders:  # an operator beside the OUCH gateway: it adds the traders' accounts, and their password to that folder
    extends: {file: common.yml, service: process}
    command: [traders, --add-accounts, --wait, "120"]
    healthcheck: {test: "test ! -e /tmp/ended"}  # it has no port; deploy/entrypoint writes that file
    volumes: ["gateway-ouch:/data", "operator-tls:/etc/exchange/tls:ro"]
