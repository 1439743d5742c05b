{{/* What the member's container and the one that restores a backup have in common. */}}
{{- define "kontiki.container" -}}
{{- $name := include "kontiki.name" . }}
{{- $client := .Values.tls.client }}
{{- $backup := .Values.backup -}}
{{ include "kontiki.image" . }}
envFrom:
  - configMapRef: { name: {{ $name }} }
  {{- with $backup.secretName }}
  - secretRef: { name: {{ toJson . }} }
  {{- end }}
env:
  - name: POD_NAME
    valueFrom: { fieldRef: { fieldPath: metadata.name } }
  - { name: ETCD_DATA_DIR, value: /var/lib/kontiki/data }
  # The root file system is read-only, and a tenant's restore needs as much temporary space as its data.
  - { name: TMPDIR, value: /var/lib/kontiki }
  - { name: KONTIKI_RESTORE_FINISHED, value: {{ not .Values.restore.enabled | toString | quote }} }
  # With these, `kubectl exec POD -- kontiki ctl …` needs no flags.
  - { name: ETCDCTL_ENDPOINTS, value: {{ include "kontiki.clientUrl" . | quote }} }
  {{- if $client.secretName }}
  - { name: ETCDCTL_CACERT, value: /etc/kontiki/client/ca.crt }
  {{- if $client.requireCertificate }}
  - { name: ETCDCTL_CERT, value: /etc/kontiki/client/tls.crt }
  - { name: ETCDCTL_KEY, value: /etc/kontiki/client/tls.key }
  {{- end }}
  {{- end }}
  {{- range .Values.env }}
  - {{ toJson . }}
  {{- end }}
terminationMessagePolicy: FallbackToLogsOnError
resources: {{ .Values.resources | default dict | toJson }}
securityContext:
  readOnlyRootFilesystem: true
  allowPrivilegeEscalation: false
  capabilities: { drop: [ALL] }
volumeMounts:
  - { name: data, mountPath: /var/lib/kontiki }
  {{- range $side, $tls := .Values.tls }}
  {{- if $tls.secretName }}
  - { name: {{ $side }}-tls, mountPath: /etc/kontiki/{{ $side }}, readOnly: true }
  {{- end }}
  {{- end }}
  {{- if $backup.keySecretName }}
  - { name: backup-key, mountPath: /etc/kontiki/backup, readOnly: true }
  {{- end }}
  {{- range .Values.extraVolumeMounts }}
  - {{ toJson . }}
  {{- end }}
  {{- if $backup.claimName }}
  - { name: backups, mountPath: /var/backups/kontiki }
  {{- end }}
{{- end }}
