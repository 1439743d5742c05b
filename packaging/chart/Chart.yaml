apiVersion: v2
name: kontiki
description: A replicated key-value store compatible with the etcd API
type: application
# `packaging/build chart` sets both fields to the version of the binary.
version: 0.1.4
appVersion: "0.1.4"
kubeVersion: ">=1.25.0-0"
