{{- $tenants := include "kontiki.tenants" . | fromJson -}}
# For clients: leads to the members that are ready.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "kontiki.name" . }}
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "kontiki.labels" . | nindent 4 }}
  {{- with .Values.service.annotations }}
  annotations: {{ toJson . }}
  {{- end }}
spec:
  type: {{ .Values.service.type }}
  selector: {{- include "kontiki.selector" . | nindent 4 }}
  ports:
    - { name: client, port: 2379, targetPort: client }
    {{- range until (int $tenants.portCount) }}
    {{- $port := add $tenants.firstPort . }}
    - { name: tenant-{{ $port }}, port: {{ $port }} }
    {{- end }}
{{- range $tenant, $port := $tenants.services }}
---
# Leads to one tenant, whatever certificate the client has.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "kontiki.name" $ }}-tenant-{{ $tenant }}
  namespace: {{ $.Release.Namespace | quote }}
  labels: {{- include "kontiki.labels" $ | nindent 4 }}
spec:
  selector: {{- include "kontiki.selector" $ | nindent 4 }}
  ports:
    - { name: client, port: 2379, targetPort: {{ int $port }} }
{{- end }}
---
# Gives each member its host name. The members must find each other before they can become ready.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "kontiki.name" . }}-members
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "kontiki.labels" . | nindent 4 }}
    app.kubernetes.io/component: members
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {{- include "kontiki.selector" . | nindent 4 }}
  ports:
    - { name: client, port: 2379, targetPort: client }
    - { name: peer, port: 2380, targetPort: peer }
    - { name: metrics, port: 2381, targetPort: metrics }
