"""All services of an exchange on one event loop of the caller's process."""
