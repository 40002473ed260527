"""The bridge to Apache Kafka (docs/kafka.md)."""
