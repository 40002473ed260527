"""The services of the operating system: clocks, addresses, folders, forks and processor cores."""
