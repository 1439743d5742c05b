{{/* The name of the StatefulSet and of the service for clients. */}}
{{- define "kontiki.name" -}}
{{ .Release.Name }}{{ if not (contains "kontiki" .Release.Name) }}-kontiki{{ end }}
{{- end }}

{{- define "kontiki.selector" -}}
app.kubernetes.io/name: kontiki
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end }}

{{- define "kontiki.labels" -}}
{{ include "kontiki.selector" . }}
app.kubernetes.io/version: {{ .Chart.AppVersion | quote }}
app.kubernetes.io/managed-by: {{ .Release.Service | quote }}
{{- end }}

{{/* The domain that contains the host names of the members. */}}
{{- define "kontiki.domain" -}}
{{ include "kontiki.name" . }}-members.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}
{{- end }}

{{- define "kontiki.clientScheme" -}}
http{{ if .Values.tls.client.secretName }}s{{ end }}
{{- end }}

{{- define "kontiki.peerScheme" -}}
http{{ if .Values.tls.peer.secretName }}s{{ end }}
{{- end }}

{{- define "kontiki.clientUrl" -}}
{{ include "kontiki.clientScheme" . }}://$(POD_NAME).{{ include "kontiki.domain" . }}:2379
{{- end }}

{{/* The peer URL of a member, with POD in place of its name. */}}
{{- define "kontiki.peerUrl" -}}
{{ include "kontiki.peerScheme" . }}://POD.{{ include "kontiki.domain" . }}:2380
{{- end }}

{{/* A hash of the values that the members' pods depend on. If it changes, Kubernetes replaces them. */}}
{{- define "kontiki.podValues" -}}
{{ list .Chart.Version .Chart.AppVersion (include "kontiki.tenantFlags" .) (omit .Values "tenants" "replicas" "confirmReplicas" "confirmRevision" "initialClusterState" "service" "serviceMonitor" "standby") | toJson | sha256sum }}
{{- end }}
