image:
  # The repository to which you pushed the image built by `packaging/build image`. Required.
  repository: ""
  # Defaults to the chart version.
  tag: ""
  pullPolicy: IfNotPresent
  # Names of image pull secrets.
  pullSecrets: []

# The number of members: 3 members tolerate one failure, and 5 tolerate two.
replicas: 3
# To change `replicas` later, first add or remove the member with `kontiki ctl member`, then set this value to
# the new number of replicas.
confirmReplicas: 0
# The chart refuses an upgrade while a member is down and restarting another member would lose quorum. To upgrade
# anyway, set this value to the revision shown in the error message.
confirmRevision: 0
# How long a terminating pod waits, at most, while the cluster would lose quorum without it.
terminationGracePeriodSeconds: 600
# What a member with an empty volume does: "new" bootstraps the cluster, and "existing" joins the cluster after
# `kontiki ctl member add`.
initialClusterState: new

# Additional flags for `kontiki server`, without the leading dashes. For example:
#   auto-compaction-retention: 1h
#   quota-backend-bytes: 4294967296
settings: {}
# Additional environment variables for the container, in Kubernetes EnvVar format.
env: []

# The persistent volume of each member. Kubernetes does not allow these values to change after installation.
# Defragmentation needs space for a second copy of the database, which can grow to 2 GiB by default.
storage:
  size: 8Gi
  className: ""

# Each secret must contain tls.crt, tls.key and ca.crt, as written by cert-manager. The certificates must allow both
# server and client authentication, and be valid for *.NAME-members.NAMESPACE.svc.cluster.local. The certificate in
# tls.client must also be valid for the service name, NAME.NAMESPACE.svc. Renewed certificates are reloaded without a
# restart.
tls:
  client:
    secretName: ""
    # Mutual TLS (mTLS): accept only clients with a certificate signed by the certificate authority (CA) in ca.crt.
    requireCertificate: true
  # Peer TLS cannot be enabled or disabled after installation.
  peer:
    secretName: ""

# Multi-tenancy in strict identity mode: the members reject every client certificate that belongs neither to an
# administrator nor to a tenant. Requires tls.client and tls.peer. Create the tenants with `kontiki tenant create`.
tenants:
  enabled: false
  # The common names (CN) of the administrators' certificates. Include the name of the certificate in tls.client, which
  # `kubectl exec POD -- kontiki …` uses.
  adminNames: []
  # The common name of the certificate in tls.peer. Required if the same CA issues client and peer certificates.
  peerNames: []
  # Reject requests for keys that select no tenant. Set to false if clients use the default tenant.
  requireTenant: true
  # The range from which `kontiki tenant create --port` assigns dedicated ports. The client Service forwards all of them.
  firstPort: 24000
  portCount: 0
  # Additional Services, each of which forwards port 2379 to one tenant's dedicated port. For example, `shop: 24000`
  # creates the Service NAME-tenant-shop. The certificate in tls.client must be valid for its host name.
  services: {}
  # Limits on each member. An empty value or 0 selects the default of --tenant-memory, --tenant-idle-timeout or
  # --tenant-max-connections. Allow for `memory` in `resources`.
  memory: ""
  idleTimeout: ""
  maxConnections: 0

# Scheduled backups. Set either `to` or `claimName`. Put any other backup flags in `settings`; a restore also uses the
# S3 flags set there.
backup:
  # The backup destination, as s3://BUCKET/PREFIX.
  to: ""
  # A secret whose keys become environment variables, such as AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY and
  # AWS_ENDPOINT_URL.
  secretName: ""
  # An existing PersistentVolumeClaim that all members can mount (ReadWriteMany), as an alternative to S3.
  claimName: ""
  interval: 1h
  retention: 7d

# Restores the empty volumes of a new installation from the destination in `backup`. Disable it once the members are
# ready. This restores only the default tenant. Restore the other tenants with `kontiki tenant restore --all`.
restore:
  enabled: false
  # Flags for `kontiki backup restore`, such as `time: 2026-12-24T18:00:00Z` for point-in-time recovery. By default,
  # the latest state is restored.
  flags: {}

service:
  type: ClusterIP
  annotations: {}

# Requires the Prometheus Operator.
serviceMonitor:
  enabled: false
  interval: 30s
  labels: {}

resources:
  requests:
    cpu: 100m
    memory: 512Mi

# "required" never schedules two members on the same node. "preferred" allows it when necessary, for example in a
# single-node test cluster.
antiAffinity: required
nodeSelector: {}
tolerations: []
priorityClassName: ""
podAnnotations: {}
podLabels: {}
clusterDomain: cluster.local
# Set to true if pods have IPv6 addresses.
ipv6: false

# On OpenShift, set runAsUser, runAsGroup and fsGroup to null.
podSecurityContext:
  runAsNonRoot: true
  runAsUser: 65532
  runAsGroup: 65532
  fsGroup: 65532
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile:
    type: RuntimeDefault
