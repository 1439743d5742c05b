image:
  # Where you have pushed the image of `packaging/build image`. Required.
  repository: ""
  # The default is the version of the chart.
  tag: ""
  pullPolicy: IfNotPresent
  # Names of secrets.
  pullSecrets: []

# The number of stores in each zone. With three zones, the cluster survives the loss of one. Required. For example:
#   eu-west-1a: 2
#   eu-west-1b: 2
#   eu-west-1c: 2
zones: {}
# The label that has the zone of a node. Make it empty in a test cluster whose nodes have none.
zoneLabel: topology.kubernetes.io/zone
# To shrink a zone, drain and remove its last store with `kontiki ranges`, and then name its pod here.
removed: []

# Further flags of `kontiki store`, without the dashes.
settings:
  gc-keep: 24h
# Further variables of the container, in the form of Kubernetes.
env: []

# The volume of each store. Kubernetes does not allow changes here after the installation.
storage:
  size: 100Gi
  className: ""

# A secret with tls.crt, tls.key and ca.crt, as cert-manager writes them. The certificate must have a common name, and be valid for
# servers and clients, for NAME.NAMESPACE.svc and for *.NAME-stores.NAMESPACE.svc.cluster.local. Clients then need certificates
# of the same authority. Renewed certificates are used without a restart.
tls:
  secretName: ""
  # The common name in that certificate. Only it is let in at the port for stores, so no client may have it.
  commonName: ""

# Regular backups. Set either `to` or `claimName`. Further flags go into `settings`.
backup:
  # s3://BUCKET/PREFIX
  to: ""
  # A secret whose keys become variables, such as AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY and AWS_ENDPOINT_URL.
  secretName: ""
  # An existing claim that all stores can mount (ReadWriteMany), instead of S3.
  claimName: ""
  # A secret with the file age.key, which age-keygen has made. With it, the backups are encrypted.
  keySecretName: ""

# Needs the Prometheus operator. With TLS, name a secret like the one above, whose certificate has the right --monitor.
serviceMonitor:
  enabled: false
  interval: 30s
  labels: {}
  secretName: ""

resources:
  requests:
    cpu: 500m
    memory: 1Gi

# "required" never puts two stores on one node. "preferred" does if it must, as in a test cluster with a single node.
antiAffinity: required
nodeSelector: {}
tolerations: []
priorityClassName: ""
podAnnotations: {}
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
