# Values for the checks that enable the follower. They are added to every-value.yaml, and their texts are as awkward.
standby:
  enabled: true
  source:
    endpoints: ["https://etcd-0:2379", "https://$(TMPDIR):2379"]
    tenant: "007"
    tlsSecretName: "1e3"
  tenant: "true"
  prefix: "/a: b # {{ .Release.Name }} $(TMPDIR) $$ 'c' \"d\""
  secretName: "no"
  flags: { compare-interval: 0, assume-same-source: true, from-insecure-skip-tls-verify: false, command-timeout: null }
  spoolSize: 20Gi
  resources:
    limits: { memory: 1Gi }
