"""The bridge to Apache Kafka (docs/reference/kafka.md)."""
