{{/* Refuses values that cannot work, or that would lose data. */}}
{{- define "store.refusals" -}}
{{- $name := include "store.name" . }}
{{- $removed := .Values.removed | default list }}
{{- if not .Values.image.repository }}
  {{- fail "image.repository is not set. Build the image with `packaging/build image`, push it to your registry, and set image.repository to its name." }}
{{- end }}
{{- if not .Values.zones }}
  {{- fail "zones is empty. Give the number of stores in each zone, as in --set zones.eu-west-1a=1,zones.eu-west-1b=1,zones.eu-west-1c=1." }}
{{- end }}
{{- if and .Values.backup.to .Values.backup.claimName }}
  {{- fail "backup.to and backup.claimName are both set. Backups go to one place: remove one of them." }}
{{- end }}
{{- if and .Values.tls.secretName (not .Values.tls.commonName) }}
  {{- fail "tls.commonName is not set. Set it to the common name in the certificate of tls.secretName." }}
{{- end }}
{{- if and .Values.serviceMonitor.enabled .Values.tls.secretName (not .Values.serviceMonitor.secretName) }}
  {{- fail "With TLS, Prometheus needs a certificate: set serviceMonitor.secretName." }}
{{- end }}
{{- range keys (.Values.settings | default dict) }}
  {{- if regexMatch "^(config-file|data-dir|join|replace|zone|(peer-)?(listen|advertise|cert-file|key-file|trusted-ca-file)|backup-(to|age-key-file))$" . }}
    {{- fail (printf "%s cannot be set in `settings`, because the chart decides about addresses, zones, directories, TLS and backups. Use the values in values.yaml." .) }}
  {{- end }}
{{- end }}
{{- range $zone, $stores := .Values.zones }}
  {{- if not (regexMatch "^[a-z][-a-z0-9]{0,51}$" (printf "%s-%s" $name $zone)) }}
    {{- fail (printf "%s-%s cannot be the name of a StatefulSet. It must begin with a letter, and have at most 52 small letters, digits and dashes." $name $zone) }}
  {{- end }}
  {{- range until (int $stores) }}
    {{- $pod := printf "%s-%s-%d" $name $zone . }}
    {{- if has $pod $removed }}
      {{- fail (printf "%s is in `removed`, and a store that was removed cannot return. To start a new one in its place, delete its claim data-%s, and take it out of `removed`." $pod $pod) }}
    {{- end }}
  {{- end }}
{{- end }}

{{- /* Empty at the installation, and if Helm does not talk to a cluster. */}}
{{- $former := dig "data" dict (lookup "v1" "ConfigMap" .Release.Namespace (printf "%s-zones" $name)) }}
{{- range $zone, $stores := $former }}
  {{- range untilStep (int (get $.Values.zones $zone | default 0)) (int $stores) 1 }}
    {{- $pod := printf "%s-%s-%d" $name $zone . }}
    {{- if not (has $pod $removed) }}
      {{- fail (printf "%s would stop with its replicas. Find its ID with `kontiki ranges stores`, run `kontiki ranges drain ID` and `remove ID`, and then add %s to `removed`." $pod $pod) }}
    {{- end }}
  {{- end }}
{{- end }}
{{- end }}
