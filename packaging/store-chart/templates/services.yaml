{{- $name := include "store.name" . -}}
# Where clients begin. They learn the host names of the stores there, and so must run inside of Kubernetes.
apiVersion: v1
kind: Service
metadata: {{- include "store.metadata" (list . $name) | nindent 2 }}
spec:
  selector: {{- include "store.selector" . | nindent 4 }}
  ports:
    - { name: client, port: 2379, targetPort: client }
---
# Gives each store its host name. The stores must find each other before they can become ready.
apiVersion: v1
kind: Service
metadata: {{- include "store.metadata" (list . (printf "%s-stores" $name)) | nindent 2 }}
    app.kubernetes.io/component: stores
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {{- include "store.selector" . | nindent 4 }}
  ports:
    - { name: client, port: 2379, targetPort: client }
    - { name: peer, port: 2380, targetPort: peer }
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: {{- include "store.metadata" (list . $name) | nindent 2 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {{- include "store.selector" . | nindent 6 }}
{{- if .Values.serviceMonitor.enabled }}
---
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata: {{- include "store.metadata" (list . $name) | nindent 2 }}
    {{- range $label, $value := .Values.serviceMonitor.labels }}
    {{ toJson $label }}: {{ toJson $value }}
    {{- end }}
spec:
  selector:
    matchLabels: {{- include "store.selector" . | nindent 6 }}
      app.kubernetes.io/component: stores
  endpoints:
    - port: client
      interval: {{ .Values.serviceMonitor.interval | quote }}
      {{- with and .Values.tls.secretName .Values.serviceMonitor.secretName }}
      scheme: https
      tlsConfig:
        serverName: {{ $name }}.{{ $.Release.Namespace }}.svc
        ca: { secret: { name: {{ toJson . }}, key: ca.crt } }
        cert: { secret: { name: {{ toJson . }}, key: tls.crt } }
        keySecret: { name: {{ toJson . }}, key: tls.key }
      {{- end }}
{{- end }}
