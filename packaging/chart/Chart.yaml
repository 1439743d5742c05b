apiVersion: v2
name: kontiki
description: A replicated key-value store with the API of etcd
type: application
# `packaging/build chart` sets both to the version of the program.
version: 0.1.3
appVersion: "0.1.3"
kubeVersion: ">=1.25.0-0"
