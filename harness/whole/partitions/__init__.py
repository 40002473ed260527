"""Seeds of the whole with two or three partitions."""
