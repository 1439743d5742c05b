{{- $name := include "kontiki.name" . }}
{{- $members := list }}
{{- range until (int .Values.replicas) }}
{{- $pod := printf "%s-%d" $name . }}
{{- $members = append $members (printf "%s=%s" $pod (include "kontiki.peerUrl" $ | replace "POD" $pod)) }}
{{- end -}}
# Only a member with an empty volume needs these. They are not in the StatefulSet, so that a change restarts no member.
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "kontiki.labels" . | nindent 4 }}
data:
  ETCD_INITIAL_CLUSTER: {{ join "," $members | quote }}
  ETCD_INITIAL_CLUSTER_STATE: {{ .Values.initialClusterState | quote }}
