{{/* The name of the service for clients. */}}
{{- define "store.name" -}}
{{ .Release.Name }}{{ if not (contains "kontiki" .Release.Name) }}-kontiki-store{{ end }}
{{- end }}

{{- define "store.selector" -}}
app.kubernetes.io/name: kontiki-store
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end }}

{{/* The metadata of an object, from the context and its name. */}}
{{- define "store.metadata" -}}
{{- $ := index . 0 -}}
name: {{ index . 1 }}
namespace: {{ $.Release.Namespace | quote }}
labels: {{- include "store.selector" $ | nindent 2 }}
  app.kubernetes.io/version: {{ $.Chart.AppVersion | quote }}
  app.kubernetes.io/managed-by: {{ $.Release.Service | quote }}
{{- end }}

{{/* The domain that contains the host names of the stores. */}}
{{- define "store.domain" -}}
{{ include "store.name" . }}-stores.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}
{{- end }}

{{/*
The name of a zone's StatefulSet, from the context and the zone. A zone label can be longer than such a name, and can contain
uppercase letters, dots and underscores. The hash keeps two zones apart that differ only in the characters that are lost.
Never change the result for a zone: the names of its volumes depend on it.
*/}}
{{- define "store.statefulSet" -}}
{{- $name := printf "%s-%s" (include "store.name" (index . 0)) (index . 1) }}
{{- if regexMatch "^[-a-z0-9]{1,52}$" $name }}
  {{- $name }}
{{- else }}
  {{- regexReplaceAll "[^a-z0-9]+" (lower $name) "-" | trunc 43 | trimSuffix "-" }}-{{ sha256sum $name | trunc 8 }}
{{- end }}
{{- end }}
