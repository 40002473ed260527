"""The rules between the partitions of an exchange. See docs/internals/partitions.md."""
