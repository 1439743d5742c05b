image:
  # Where you have pushed the image of `packaging/build image`. Required.
  repository: ""
  # The default is the version of the chart.
  tag: ""
  pullPolicy: IfNotPresent
  # Names of secrets.
  pullSecrets: []

# The number of members: 3 survive the failure of one, 5 that of two.
replicas: 3
# To change `replicas` later, first add or remove the member with `kontiki ctl member`, then repeat the new number here.
confirmReplicas: 0
# An upgrade is refused while a member is down and the others are all needed. To go on, set the number that the refusal names.
confirmRevision: 0
# The longest time for which a pod that is deleted waits, while the cluster would lose its quorum without it.
terminationGracePeriodSeconds: 600
# What a member with an empty volume does: "new" creates the cluster, "existing" joins it after `kontiki ctl member add`.
initialClusterState: new

# Further flags of `kontiki server`, without the dashes. For example:
#   auto-compaction-retention: 1h
#   quota-backend-bytes: 4294967296
settings: {}
# Further variables of the container, in the form of Kubernetes.
env: []

# The volume of each member. Kubernetes does not allow changes here after the installation. Defragmentation needs room for
# a second copy of the data, which may grow to 2 GiB by default.
storage:
  size: 8Gi
  className: ""

# Each secret contains tls.crt, tls.key and ca.crt, as cert-manager writes them. The certificates must be valid for servers
# and clients, and for *.NAME-members.NAMESPACE.svc.cluster.local. That for clients also needs the name of the service,
# NAME.NAMESPACE.svc. Renewed certificates are used without a restart.
tls:
  client:
    secretName: ""
    # Accept only clients with a certificate of the authority in ca.crt.
    requireCertificate: true
  # Cannot be turned on or off after the installation.
  peer:
    secretName: ""

# Regular backups. Set either `to` or `claimName`. Further flags go into `settings`; a restore uses those for S3, too.
backup:
  # s3://BUCKET/PREFIX
  to: ""
  # A secret whose keys become variables, such as AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY and AWS_ENDPOINT_URL.
  secretName: ""
  # An existing claim that all members can mount (ReadWriteMany), instead of S3.
  claimName: ""
  interval: 1h
  retention: 7d

# Fills the empty volumes of a new installation from the place in `backup`. Turn it off when the members are ready.
restore:
  enabled: false
  # Flags of `kontiki backup restore`, such as `time: 2026-12-24T18:00:00Z`. Without any, the latest state is restored.
  flags: {}

service:
  type: ClusterIP
  annotations: {}

# Needs the Prometheus operator.
serviceMonitor:
  enabled: false
  interval: 30s
  labels: {}

resources:
  requests:
    cpu: 100m
    memory: 512Mi

# "required" never puts two members on one node. "preferred" does if it must, as in a test cluster with a single node.
antiAffinity: required
nodeSelector: {}
tolerations: []
priorityClassName: ""
podAnnotations: {}
podLabels: {}
clusterDomain: cluster.local
# Set this if pods have IPv6 addresses.
ipv6: false

# On OpenShift, set the three numbers to null.
podSecurityContext:
  runAsNonRoot: true
  runAsUser: 65532
  runAsGroup: 65532
  fsGroup: 65532
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile:
    type: RuntimeDefault
