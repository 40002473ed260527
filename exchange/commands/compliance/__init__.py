"""The commands for alerts, approvals, KYC, personal data and regulators."""
