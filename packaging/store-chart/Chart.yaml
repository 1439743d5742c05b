apiVersion: v2
name: kontiki-store
description: A sharded transactional key-value store for TiKV clients
type: application
# `packaging/build store-chart` sets both fields to the version of the binary.
version: 0.1.4
appVersion: "0.1.4"
kubeVersion: ">=1.25.0-0"
