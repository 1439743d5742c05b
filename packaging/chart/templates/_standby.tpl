{{/* The values for the follower if it is enabled, as JSON. After an upgrade with --reuse-values, any of them may be missing. */}}
{{- define "kontiki.standby" -}}
{{- $standby := dict "spoolSize" "8Gi" }}
{{- range $key, $value := .Values.standby }}
  {{- $_ := set $standby $key $value }}
{{- end }}
{{- $source := dict "clientCertificate" true }}
{{- range $key, $value := $standby.source }}
  {{- $_ := set $source $key $value }}
{{- end }}
{{- $_ := set $standby "source" $source }}
{{- ternary $standby dict ($standby.enabled | default false) | toJson }}
{{- end }}

{{/* The name differs from that in kontiki.selector, so that nothing that selects the members selects the follower. */}}
{{- define "kontiki.standbySelector" -}}
app.kubernetes.io/name: kontiki-standby
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end }}

{{/* The members' own client URLs, separated by commas. The follower itself chooses a member that responds. */}}
{{- define "kontiki.memberUrls" -}}
{{- range $number := until (int .Values.replicas) }}
  {{- if $number }},{{ end }}
  {{- include "kontiki.clientUrl" $ | replace "$(POD_NAME)" (printf "%s-%d" (include "kontiki.name" $) $number) }}
{{- end }}
{{- end }}

{{/* Rejects values with which the follower could not work, or would expose credentials. */}}
{{- define "kontiki.standbyRefusals" -}}
{{- $tenants := include "kontiki.tenants" . | fromJson }}
{{- with include "kontiki.standby" . | fromJson }}
  {{- $source := .source }}
  {{- if not $source.endpoints }}
    {{- fail "standby.enabled requires a source to follow. List the client URLs of the source's members in standby.source.endpoints." }}
  {{- end }}
  {{- range $source.endpoints }}
    {{- if and $source.tlsSecretName (hasPrefix "http://" .) }}
      {{- fail (printf "standby.source.tlsSecretName is set, but the connection to %s would not use TLS. Use https:// in standby.source.endpoints, or remove the secret's name." .) }}
    {{- end }}
  {{- end }}
  {{- if and $tenants.requireTenant (not .tenant) }}
    {{- fail "The follower cannot use the default tenant, because tenants.requireTenant closes it. Set standby.tenant, or set tenants.requireTenant=false." }}
  {{- end }}
  {{- if has "default" (list .tenant $source.tenant) }}
    {{- fail "No tenant can have the name `default`. To select the default tenant, leave standby.tenant or standby.source.tenant empty." }}
  {{- end }}
  {{- range keys (.flags | default dict) }}
    {{- if regexMatch "^(from|to|endpoints|prefix|(from-|to-)?tenant|(from|to)-(cacert|cert|key))$" . }}
      {{- fail (printf "%s cannot be set in `standby.flags`, because the chart manages endpoints, tenants, the prefix and TLS files. Use the corresponding values in values.yaml instead." .) }}
    {{- end }}
    {{- if regexMatch "^(from|to)-(user|password)$" . }}
      {{- fail (printf "%s cannot be set in `standby.flags`, because anyone who can read the pod would see the login. Add the key KONTIKI_%s to the secret in standby.secretName instead." . (upper . | replace "-" "_")) }}
    {{- end }}
  {{- end }}
{{- end }}
{{- end }}
