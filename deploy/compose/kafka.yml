# The profile `kafka` of docker-compose.yml.

services:
  kafka:  # one broker for trials (docs/connect/kafka.md), for [kafka] brokers = ["kafka:19092"]
    image: apache/kafka:4.1.2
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
    # The image declares three volumes, and each one without a name would be left behind.
    volumes: ["kafka:/var/lib/kafka/data", "kafka-config:/mnt/shared/config", "kafka-secrets:/etc/kafka/secrets"]
    ports: ["127.0.0.1:9092:9092"]
