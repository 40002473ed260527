"""The FIX gateway of a test exchange, which produces faults on command."""
