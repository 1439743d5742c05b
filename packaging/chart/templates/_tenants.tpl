{{/* The values for tenants if they are enabled, as JSON. After an upgrade with --reuse-values, any of them may be missing. */}}
{{- define "kontiki.tenants" -}}
{{- $tenants := dict "requireTenant" true "firstPort" 24000 "portCount" 0 }}
{{- range $key, $value := .Values.tenants }}
  {{- $_ := set $tenants $key $value }}
{{- end }}
{{- $_ := set $tenants "lastPort" (sub (add $tenants.firstPort $tenants.portCount) 1) }}
{{- ternary $tenants dict ($tenants.enabled | default false) | toJson }}
{{- end }}

{{/* The members' flags for tenants, as a JSON object. */}}
{{- define "kontiki.tenantFlags" -}}
{{- $flags := dict }}
{{- with include "kontiki.tenants" . | fromJson }}
  {{- $_ := set $flags "admin-cert-cn" (join "," .adminNames) }}
  {{- $_ := set $flags "require-tenant" .requireTenant }}
  {{- if .peerNames }}
    {{- $_ := set $flags "peer-cert-allowed-cn" (join "," .peerNames) }}
  {{- end }}
  {{- if .portCount }}
    {{- $_ := set $flags "tenant-ports" (printf "%d-%d" (int .firstPort) (int .lastPort)) }}
  {{- end }}
  {{- range $flag, $value := dict "tenant-memory" .memory "tenant-idle-timeout" .idleTimeout "tenant-max-connections" .maxConnections }}
    {{- if $value }}
      {{- $_ := set $flags $flag $value }}
    {{- end }}
  {{- end }}
{{- end }}
{{- toJson $flags }}
{{- end }}

{{/* Rejects values with which the tenants would not be isolated, or could not be reached. */}}
{{- define "kontiki.tenantRefusals" -}}
{{- $tls := .Values.tls }}
{{- with include "kontiki.tenants" . | fromJson }}
  {{- if not (and $tls.client.secretName $tls.client.requireCertificate $tls.peer.secretName) }}
    {{- fail "tenants.enabled requires mutual TLS, because only certificates isolate tenants. Set tls.client.secretName and tls.peer.secretName, and leave tls.client.requireCertificate on." }}
  {{- end }}
  {{- if not .adminNames }}
    {{- fail "tenants.adminNames is empty, so nobody could administer the cluster. List the common names of the administrators' certificates, including that of the certificate in tls.client." }}
  {{- end }}
  {{- if and (eq $tls.client.secretName $tls.peer.secretName) (not .peerNames) }}
    {{- fail "tls.client and tls.peer have the same CA, so any client could connect to the peer port. Use a separate CA for tls.peer, or set tenants.peerNames to the common name of its certificate." }}
  {{- end }}
  {{- if gt (int .lastPort) 65535 }}
    {{- fail "The tenants' ports would exceed 65535. Lower tenants.firstPort or tenants.portCount." }}
  {{- end }}
  {{- $tenants := . }}
  {{- range $tenant, $port := .services }}
    {{- if or (lt (int $port) (int $tenants.firstPort)) (gt (int $port) (int $tenants.lastPort)) }}
      {{- fail (printf "tenants.services.%s is %d, which is not one of the tenants' ports. Check tenants.firstPort and tenants.portCount." $tenant (int $port)) }}
    {{- end }}
    {{- $service := printf "%s-tenant-%s" (include "kontiki.name" $) $tenant }}
    {{- if gt (len $service) 63 }}
      {{- fail (printf "The Service name %s is longer than 63 characters. Use a shorter key in tenants.services." $service) }}
    {{- end }}
  {{- end }}
{{- end }}
{{- end }}
