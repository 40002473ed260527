"""Account data: cash, positions, limits and statuses. The rules that use it are in oms/trading and
oms/handlers."""
