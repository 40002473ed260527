"""The rules of clearing and settlement, without I/O and without a clock. See
docs/rules/clearing.md."""
