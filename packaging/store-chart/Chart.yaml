apiVersion: v2
name: kontiki-store
description: A sharded transactional store for TiKV's clients
type: application
# `packaging/build store-chart` sets both to the version of the program.
version: 0.1.3
appVersion: "0.1.3"
kubeVersion: ">=1.25.0-0"
