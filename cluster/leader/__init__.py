"""The work of the node that leads: it queues commands and proposes them as log entries."""
