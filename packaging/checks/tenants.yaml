# Values for the checks that enable tenants. They are added to every-value.yaml.
tenants:
  enabled: true
  adminNames: [member, operator]
  peerNames: [member]
  portCount: 2
  services: { shop: 24001 }
  memory: 256MiB
  idleTimeout: 1m
  maxConnections: 3000000
