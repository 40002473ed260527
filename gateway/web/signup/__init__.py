"""Customers register themselves, and reset their passwords. See docs/use/signup.md."""
