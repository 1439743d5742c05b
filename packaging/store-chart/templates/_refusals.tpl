{{/* Rejects values that cannot work or that would lose data. */}}
{{- define "store.refusals" -}}
{{- $name := include "store.name" . }}
{{- $removed := .Values.removed | default list }}
{{- if not .Values.image.repository }}
  {{- fail "image.repository is not set. Build the image with `packaging/build image`, push it to your registry, and set image.repository to its name." }}
{{- end }}
{{- if not .Values.zones }}
  {{- fail "zones is empty. Specify the number of stores in each zone, for example --set zones.eu-west-1a=1,zones.eu-west-1b=1,zones.eu-west-1c=1." }}
{{- end }}
{{- if and .Values.backup.to .Values.backup.claimName }}
  {{- fail "backup.to and backup.claimName are both set, but there can be only one backup destination. Remove one of them." }}
{{- end }}
{{- if and .Values.tls.secretName (not .Values.tls.commonName) }}
  {{- fail "tls.commonName is not set. Set it to the common name (CN) of the certificate in tls.secretName." }}
{{- end }}
{{- if and .Values.serviceMonitor.enabled .Values.tls.secretName (not .Values.serviceMonitor.secretName) }}
  {{- fail "serviceMonitor.secretName is not set. When TLS is enabled, Prometheus needs a client certificate to scrape the stores. Set serviceMonitor.secretName to the Secret that contains that certificate." }}
{{- end }}
{{- range keys (.Values.settings | default dict) }}
  {{- if regexMatch "^(config-file|data-dir|join|replace|zone|(peer-)?(listen|advertise|cert-file|key-file|trusted-ca-file)|backup-(to|age-key-file))$" . }}
    {{- fail (printf "%s cannot be set in `settings`, because the chart manages addresses, zones, directories, TLS and backups. Use the corresponding values in values.yaml instead." .) }}
  {{- end }}
{{- end }}
{{- range $zone, $stores := .Values.zones }}
  {{- if not (regexMatch "^[a-z][-a-z0-9]{0,51}$" (printf "%s-%s" $name $zone)) }}
    {{- fail (printf "%s-%s is not a valid StatefulSet name. Choose release and zone names so that it starts with a letter and consists of at most 52 lowercase letters, digits and hyphens." $name $zone) }}
  {{- end }}
  {{- range until (int $stores) }}
    {{- $pod := printf "%s-%s-%d" $name $zone . }}
    {{- if has $pod $removed }}
      {{- fail (printf "%s is listed in `removed`, and a removed store cannot rejoin the cluster. To start a new store in this pod, delete the PersistentVolumeClaim data-%s and take the pod off the `removed` list." $pod $pod) }}
    {{- end }}
  {{- end }}
{{- end }}

{{- /* Empty during installation, and when Helm is not connected to a cluster. */}}
{{- $former := dig "data" dict (lookup "v1" "ConfigMap" .Release.Namespace (printf "%s-zones" $name)) }}
{{- range $zone, $stores := $former }}
  {{- range untilStep (int (get $.Values.zones $zone | default 0)) (int $stores) 1 }}
    {{- $pod := printf "%s-%s-%d" $name $zone . }}
    {{- if not (has $pod $removed) }}
      {{- fail (printf "This upgrade would stop %s, which may still hold replicas. Find its store ID with `kontiki ranges stores`, run `kontiki ranges drain ID` and `kontiki ranges remove ID`, then add %s to `removed`." $pod $pod) }}
    {{- end }}
  {{- end }}
{{- end }}
{{- end }}
