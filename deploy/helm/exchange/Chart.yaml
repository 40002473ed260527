apiVersion: v2
name: exchange
description: A replicated stock exchange with its gateways, market data and post-trade process
type: application
version: 0.6.0
appVersion: "0.6.0"
# The pods of a StatefulSet start at 1, and read their number from a label.
kubeVersion: ">=1.31.0-0"
