{{- $name := include "store.name" . }}
{{- /* The first store of each zone, and further ones until they are three. */}}
{{- $founders := list }}
{{- range $number := until 3 }}
{{- range $zone, $stores := $.Values.zones }}
{{- if and (lt $number (int $stores)) (or (eq $number 0) (lt (len $founders) 3)) }}
{{- $founders = append $founders (printf "%s-%d.%s:2379" (include "store.statefulSet" (list $ $zone)) $number (include "store.domain" $)) }}
{{- end }}
{{- end }}
{{- end -}}
# These stores found the cluster together, and all others join them. A change here changes no pod.
apiVersion: v1
kind: ConfigMap
metadata: {{- include "store.metadata" (list . $name) | nindent 2 }}
data:
  KONTIKI_STORE_JOIN: {{ join "," $founders | quote }}
---
# The next upgrade compares its zones with these.
apiVersion: v1
kind: ConfigMap
metadata: {{- include "store.metadata" (list . (printf "%s-zones" $name)) | nindent 2 }}
data:
  {{- range $zone, $stores := .Values.zones }}
  {{ quote $zone }}: {{ int $stores | quote }}
  {{- end }}
