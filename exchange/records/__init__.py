"""How commands and pages reach the store, the archive and the alerts."""
