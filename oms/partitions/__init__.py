"""The rules between the partitions of an exchange. See docs/operate/partitions.md."""
