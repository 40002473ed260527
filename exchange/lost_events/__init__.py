"""What a lost history has done outside the exchange, from the copies that still have it."""
