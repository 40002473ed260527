"""Lists that operators write, apart from the configuration."""
