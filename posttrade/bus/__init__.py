"""The bridge to Apache Kafka (docs/connect/kafka.md)."""
