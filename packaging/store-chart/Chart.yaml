apiVersion: v2
name: kontiki-store
description: A sharded transactional key-value store for TiKV clients
type: application
# `packaging/build store-chart` sets both fields to the version of the binary.
version: 0.1.3
appVersion: "0.1.3"
kubeVersion: ">=1.25.0-0"
