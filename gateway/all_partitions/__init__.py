"""An operator's queries and commands on an exchange with several partitions."""
