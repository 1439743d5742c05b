{{/* Rejects values that cannot work or that would break the cluster. */}}
{{- define "kontiki.refusals" -}}
{{- $name := include "kontiki.name" . }}
{{- $replicas := int .Values.replicas }}
{{- $confirmed := eq $replicas (int .Values.confirmReplicas) }}

{{- if not .Values.image.repository }}
  {{- fail "image.repository is not set. Build the image with `packaging/build image`, push it to your registry, and set image.repository to its name." }}
{{- end }}
{{- if not (regexMatch "^[a-z][-a-z0-9]{0,51}$" $name) }}
  {{- fail (printf "%s is not a valid name for a StatefulSet and a Service. Choose a release name that starts with a letter, contains no dots, and is at most 44 characters long." $name) }}
{{- end }}
{{- if and .Values.backup.to .Values.backup.claimName }}
  {{- fail "backup.to and backup.claimName are both set, but there can be only one backup destination. Remove one of them." }}
{{- end }}
{{- if and .Values.restore.enabled (not (or .Values.backup.to .Values.backup.claimName)) }}
  {{- fail "restore.enabled requires a backup destination to restore from. Set backup.to or backup.claimName." }}
{{- end }}
{{- range $label := list "app.kubernetes.io/name" "app.kubernetes.io/instance" }}
  {{- if hasKey ($.Values.podLabels | default dict) $label }}
    {{- fail (printf "podLabels must not contain %s, because the Services use this label to select the member pods." $label) }}
  {{- end }}
{{- end }}

{{- include "kontiki.tenantRefusals" . }}
{{- include "kontiki.standbyRefusals" . }}

{{- $tenantFlags := include "kontiki.tenantFlags" . | fromJson }}
{{- $flags := list }}
{{- range $flag, $value := .Values.settings }}
  {{- if not (kindIs "invalid" $value) }}
    {{- $flags = append $flags $flag }}
  {{- end }}
{{- end }}
{{- range .Values.env }}
  {{- if hasPrefix "ETCD_" .name }}
    {{- $flags = append $flags (.name | trimPrefix "ETCD_" | lower | replace "_" "-") }}
  {{- end }}
{{- end }}
{{- range $flags }}
  {{- if hasKey $tenantFlags . }}
    {{- fail (printf "%s cannot be set in `settings` or `env`, because the values in `tenants` already set it." .) }}
  {{- end }}
  {{- if and (eq . "backup-age-key-file") $.Values.backup.keySecretName }}
    {{- fail "backup-age-key-file cannot be set in `settings` or `env`, because backup.keySecretName already sets it." }}
  {{- end }}
  {{- if eq . "force-new-cluster" }}
    {{- fail "force-new-cluster would turn every member into a separate single-member cluster. Remove this setting. To restore a backup, see `restore` in values.yaml." }}
  {{- end }}
  {{- if regexMatch "^(name|config-file|(data|wal)-dir|initial-cluster(-state)?|(listen|advertise|initial-advertise)-.*urls|discovery.*|(peer-)?(cert-file|key-file|trusted-ca-file|client-cert-auth|auto-tls)|backup-(to|interval|retention))$" . }}
    {{- fail (printf "%s cannot be set in `settings` or `env`, because the chart manages names, addresses, directories, TLS and backups. Use the corresponding values in values.yaml instead." .) }}
  {{- end }}
{{- end }}
{{- range keys (.Values.restore.flags | default dict) }}
  {{- if regexMatch "^(name|config-file|(data|wal)-dir|initial-cluster|initial-advertise-peer-urls)$" . }}
    {{- fail (printf "%s cannot be set in `restore.flags`, because the chart manages names, addresses and directories. Remove this flag." .) }}
  {{- end }}
{{- end }}

{{- /* Empty during installation, and when Helm is not connected to a cluster. */}}
{{- $running := lookup "apps/v1" "StatefulSet" .Release.Namespace $name }}
{{- $peerUrl := include "kontiki.peerUrl" . }}
{{- $formerUrl := dig "metadata" "annotations" "kontiki/peer-url" $peerUrl $running }}
{{- $former := dig "metadata" "annotations" "kontiki/members" $replicas $running | int }}
{{- if and $running .Values.restore.enabled }}
  {{- fail "A backup can be restored only into a new installation. If this release has already been restored, upgrade with --set restore.enabled=false." }}
{{- end }}
{{- if ne $formerUrl $peerUrl }}
  {{- fail (printf "This upgrade would change the peer URLs from %s to %s, and the members could no longer reach each other. Keep the previous values of tls.peer and clusterDomain, or restore a backup into a new release." $formerUrl $peerUrl) }}
{{- end }}
{{- if or (gt $replicas (add1 $former)) (lt $replicas (sub $former 1)) }}
  {{- fail (printf "replicas cannot change from %d to %d in a single upgrade. Add or remove one member at a time." $former $replicas) }}
{{- end }}
{{- if and (gt $replicas $former) (not (and $confirmed (eq .Values.initialClusterState "existing"))) }}
  {{- $pod := printf "%s-%d" $name $former }}
  {{- fail (printf "A new member must be added to the cluster before its pod starts. Run `kontiki ctl member add %s --peer-urls %s`, then upgrade with --set replicas=%d,confirmReplicas=%d,initialClusterState=existing." $pod (replace "POD" $pod $peerUrl) $replicas $replicas) }}
{{- end }}
{{- if and (lt $replicas $former) (not $confirmed) }}
  {{- fail (printf "%s-%d must be removed from the cluster before you scale down, or it will count as a failed member. Run `kontiki ctl member remove ID`, then upgrade with --set replicas=%d,confirmReplicas=%d." $name $replicas $replicas $replicas) }}
{{- end }}
{{- $replaces := ne (dig "metadata" "annotations" "kontiki/pod-values" "" $running) (include "kontiki.podValues" .) }}
{{- if and $running $replaces (ge $former 3) (ne (int .Values.confirmRevision) (int .Release.Revision)) }}
  {{- $down := list }}
  {{- range $number := until $former }}
    {{- $pod := printf "%s-%d" $name $number }}
    {{- $isReady := false }}
    {{- range dig "status" "conditions" list (lookup "v1" "Pod" $.Release.Namespace $pod) }}
      {{- $isReady = or $isReady (and (eq .type "Ready") (eq .status "True")) }}
    {{- end }}
    {{- if not $isReady }}
      {{- $down = append $down $pod }}
    {{- end }}
  {{- end }}
  {{- /* Kubernetes restarts the last pod first, so it is safe if that pod is down. If quorum is already lost, the upgrade is allowed. */}}
  {{- $spare := div (sub $former 1) 2 }}
  {{- $earlier := without $down (printf "%s-%d" $name (sub $former 1)) }}
  {{- if and (eq (len $earlier) $spare) (eq (len $down) $spare) }}
    {{- fail (printf "This upgrade restarts the members one at a time, and the cluster would lose quorum because %s is not ready. Fix that first. If this upgrade is the fix, add --set confirmRevision=%d, then delete each pod that is not ready." (join " and " $earlier) (int .Release.Revision)) }}
  {{- end }}
{{- end }}
{{- if and (eq (mod $replicas 2) 0) (not $confirmed) }}
  {{- fail (printf "A cluster of %d members tolerates no more failures than a cluster of %d. Choose an odd number of replicas, or set confirmReplicas=%d." $replicas (sub $replicas 1) $replicas) }}
{{- end }}
{{- end }}
