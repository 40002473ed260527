"""`exchange console`: a prompt for one trader, as a client of the web gateway."""
