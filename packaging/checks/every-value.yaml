# Values for the checks: everything is turned on, and texts look like numbers, YAML, templates and variables.
image: { repository: registry.example/kontiki, tag: "1.10", pullSecrets: ["123"] }
settings:
  quota-backend-bytes: 8589934592
  auto-disarm-nospace: true
  initial-cluster-token: "a: b # {{ .Release.Name }} $(POD_NAME) $$ 'c' \"d\""
env:
  - { name: TOKIO_WORKER_THREADS, value: "1" }
storage: { size: 20Gi, className: "true" }
tls:
  client: { secretName: members }
  peer: { secretName: members }
backup: { claimName: backups, secretName: "null", interval: 30m, retention: 2d }
service:
  annotations: { note: "no" }
serviceMonitor:
  enabled: true
  labels: { release: "1e3" }
antiAffinity: preferred
nodeSelector: { ssd: "true" }
tolerations:
  - { key: dedicated, operator: Exists }
priorityClassName: system-cluster-critical
serviceAccountName: backups
podAnnotations: { note: "one\n---\ntwo: {{ fail }}" }
podLabels: { team: "007" }
