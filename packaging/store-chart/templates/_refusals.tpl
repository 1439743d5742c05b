{{/* Rejects values that cannot work or that would lose data. */}}
{{- define "store.refusals" -}}
{{- $name := include "store.name" . }}
{{- $removed := .Values.removed | default list }}
{{- if not .Values.image.repository }}
  {{- fail "image.repository is not set. Build the image with `packaging/build image`, push it to your registry, and set image.repository to its name." }}
{{- end }}
{{- if not (regexMatch "^[a-z][-a-z0-9]{0,55}$" $name) }}
  {{- fail (printf "%s-stores is not a valid name for a Service. Choose a release name that starts with a letter, contains no dots, and is at most 42 characters long." $name) }}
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
  {{- if eq . "check-config" }}
    {{- fail "check-config would make every store exit instead of starting. Remove this setting." }}
  {{- end }}
  {{- if and (has . (list "rack" "host")) (kindIs "bool" (get $.Values.settings .)) }}
    {{- fail (printf "Helm has read the value of settings.%s as a boolean. Put the value in quotes." .) }}
  {{- end }}
  {{- if regexMatch "^(config-file|data-dir|join|replace|zone|(peer-)?(listen|advertise|cert-file|key-file|trusted-ca-file)|backup-(to|age-key-file))$" . }}
    {{- fail (printf "%s cannot be set in `settings`, because the chart manages addresses, zones, directories, TLS and backups. Use the corresponding values in values.yaml instead." .) }}
  {{- end }}
{{- end }}
{{- range $zone, $stores := .Values.zones }}
  {{- if not (regexMatch "^[A-Za-z0-9]([-A-Za-z0-9_.]{0,61}[A-Za-z0-9])?$" $zone) }}
    {{- fail (printf "The zone %q is not a valid Kubernetes label value. Use the value of the nodes' zone label, which has at most 63 letters, digits, hyphens, dots and underscores." $zone) }}
  {{- end }}
  {{- if and $.Values.zoneLabel (has $zone (list "true" "false")) }}
    {{- fail (printf "Helm has read a zone name such as y, n or no as the boolean %s. Put the zone name in quotes." $zone) }}
  {{- end }}
  {{- range until (int $stores) }}
    {{- $pod := printf "%s-%d" (include "store.statefulSet" (list $ $zone)) . }}
    {{- if has $pod $removed }}
      {{- fail (printf "%s is listed in `removed`, and a removed store cannot rejoin the cluster. To start a new store in this pod, delete the PersistentVolumeClaim data-%s and take the pod off the `removed` list." $pod $pod) }}
    {{- end }}
  {{- end }}
{{- end }}

{{- /* Empty during installation, and when Helm is not connected to a cluster. */}}
{{- $former := dig "data" dict (lookup "v1" "ConfigMap" .Release.Namespace (printf "%s-zones" $name)) }}
{{- range $zone, $stores := $former }}
  {{- range untilStep (int (get $.Values.zones $zone | default 0)) (int $stores) 1 }}
    {{- $pod := printf "%s-%d" (include "store.statefulSet" (list $ $zone)) . }}
    {{- if not (has $pod $removed) }}
      {{- fail (printf "This upgrade would stop %s, which may still hold replicas. Find its store ID with `kontiki ranges stores`, run `kontiki ranges drain ID` and `kontiki ranges remove ID`, then add %s to `removed`." $pod $pod) }}
    {{- end }}
  {{- end }}
{{- end }}
{{- end }}
