{{- if .Values.serviceMonitor.enabled -}}
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: {{ include "kontiki.name" . }}
  namespace: {{ .Release.Namespace | quote }}
  labels: {{ merge (include "kontiki.labels" . | fromYaml) (.Values.serviceMonitor.labels | default dict) | toJson }}
spec:
  # This service also lists the members that are not ready.
  selector:
    matchLabels: {{- include "kontiki.selector" . | nindent 6 }}
      app.kubernetes.io/component: members
  endpoints:
    - port: metrics
      params: { tenants: [all] }
      interval: {{ .Values.serviceMonitor.interval | quote }}
{{- end }}
