"""The honest market with partitions: compared with one partition, and under outages."""
