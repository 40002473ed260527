"""Customers register themselves, and reset their passwords. See docs/reference/signup.md."""
