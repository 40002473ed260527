"""The bridge to Apache Kafka (docs/connect/events.md)."""
