"""The commands of `exchange` that run strategies, simulated traders and recorded order flow."""
