"""Trade capture: the trades of a session on request, once or as a subscription."""
