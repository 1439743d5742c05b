{{- include "kontiki.refusals" . }}
{{- $name := include "kontiki.name" . }}
{{- $client := .Values.tls.client }}
{{- $peer := .Values.tls.peer }}
{{- $backup := .Values.backup }}
{{- $any := ternary "[::]" "0.0.0.0" (.Values.ipv6 | default false) }}
{{- $place := $backup.to | default "/var/backups/kontiki" }}
{{- $peerUrl := include "kontiki.peerUrl" . | replace "POD" "$(POD_NAME)" -}}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "kontiki.labels" . | nindent 4 }}
  # The next upgrade compares its values with these.
  annotations:
    kontiki/members: {{ int .Values.replicas | quote }}
    kontiki/peer-url: {{ include "kontiki.peerUrl" . | quote }}
    kontiki/pod-values: {{ include "kontiki.podValues" . | quote }}
spec:
  replicas: {{ int .Values.replicas }}
  serviceName: {{ $name }}-members
  # No member becomes ready alone, so they start together. Updates still replace one after another, but Kubernetes waits only
  # for pods with higher numbers. For the others there are the hook preStop and a refusal of the chart.
  podManagementPolicy: Parallel
  updateStrategy:
    type: RollingUpdate
    # With this, a pod that is down and is deleted comes back with the new values, out of turn.
    rollingUpdate: { partition: 0 }
  selector:
    matchLabels: {{- include "kontiki.selector" . | nindent 6 }}
  template:
    metadata:
      labels: {{ merge (include "kontiki.selector" . | fromYaml) (.Values.podLabels | default dict) | toJson }}
      {{- with .Values.podAnnotations }}
      annotations: {{ toJson . }}
      {{- end }}
    spec:
      {{- with .Values.serviceAccountName }}
      serviceAccountName: {{ toJson . }}
      {{- end }}
      automountServiceAccountToken: false
      # The variables for a service with a name like etcd would look like settings.
      enableServiceLinks: false
      # The time for preStop. After it and SIGTERM, a leader hands over to another member, within ten seconds.
      terminationGracePeriodSeconds: {{ int (.Values.terminationGracePeriodSeconds | default 600) }}
      {{- include "kontiki.pod" . | nindent 6 }}
      {{- $members := dict "matchLabels" (include "kontiki.selector" . | fromYaml) }}
      {{- $apart := dict "topologyKey" "kubernetes.io/hostname" "labelSelector" $members }}
      affinity:
        podAntiAffinity:
          {{- if eq .Values.antiAffinity "required" }}
          requiredDuringSchedulingIgnoredDuringExecution:
            - {{ toJson $apart }}
          {{- else }}
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm: {{ toJson $apart }}
          {{- end }}
      topologySpreadConstraints:
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector: {{ toJson $members }}
      {{- if .Values.restore.enabled }}
      initContainers:
        - name: restore
          {{- include "kontiki.container" . | nindent 10 }}
          args:
            - backup
            - restore
            - --data-dir=$(ETCD_DATA_DIR)
            - --name=$(POD_NAME)
            - --initial-cluster=$(ETCD_INITIAL_CLUSTER)
            - --initial-advertise-peer-urls={{ $peerUrl }}
            {{- include "kontiki.restoreFlags" . | trim | nindent 12 }}
      {{- end }}
      containers:
        - name: kontiki
          {{- include "kontiki.container" . | nindent 10 }}
          args:
            - server
            - --name=$(POD_NAME)
            - --listen-client-urls={{ include "kontiki.clientScheme" . }}://{{ $any }}:2379
            - --listen-peer-urls={{ include "kontiki.peerScheme" . }}://{{ $any }}:2380
            - --listen-metrics-urls=http://{{ $any }}:2381
            - --advertise-client-urls={{ include "kontiki.clientUrl" . }}
            - --initial-advertise-peer-urls={{ $peerUrl }}
            {{- if $client.secretName }}
            - --cert-file=/etc/kontiki/client/tls.crt
            - --key-file=/etc/kontiki/client/tls.key
            {{- if $client.requireCertificate }}
            - --trusted-ca-file=/etc/kontiki/client/ca.crt
            - --client-cert-auth
            {{- end }}
            {{- end }}
            {{- if $peer.secretName }}
            - --peer-cert-file=/etc/kontiki/peer/tls.crt
            - --peer-key-file=/etc/kontiki/peer/tls.key
            - --peer-trusted-ca-file=/etc/kontiki/peer/ca.crt
            - --peer-client-cert-auth
            {{- end }}
            {{- /* A new backup would change what the members that are still restoring find. */}}
            {{- if and (or $backup.to $backup.claimName) (not .Values.restore.enabled) }}
            - {{ include "kontiki.flag" (list "backup-to" $place) }}
            - {{ include "kontiki.flag" (list "backup-interval" $backup.interval) }}
            - {{ include "kontiki.flag" (list "backup-retention" $backup.retention) }}
            {{- if $backup.keySecretName }}
            - --backup-age-key-file=/etc/kontiki/backup/age.key
            {{- end }}
            {{- end }}
            {{- range $flag, $value := include "kontiki.tenantFlags" . | fromJson }}
            - {{ include "kontiki.flag" (list $flag $value) }}
            {{- end }}
            {{- range $flag, $value := .Values.settings }}
            {{- if not (kindIs "invalid" $value) }}
            - {{ include "kontiki.flag" (list $flag $value) }}
            {{- end }}
            {{- end }}
          ports:
            - { name: client, containerPort: 2379 }
            - { name: peer, containerPort: 2380 }
            - { name: metrics, containerPort: 2381 }
          # /livez does not depend on the other members, so a cluster without a majority is not restarted on top of that.
          startupProbe:
            httpGet: { path: /livez, port: metrics }
            periodSeconds: 2
            timeoutSeconds: 5
            failureThreshold: 900
            terminationGracePeriodSeconds: 30
          livenessProbe:
            httpGet: { path: /livez, port: metrics }
            periodSeconds: 10
            timeoutSeconds: 10
            failureThreshold: 6
            terminationGracePeriodSeconds: 30 # a member that hangs does not respond to preStop either
          readinessProbe:
            httpGet: { path: /readyz, port: metrics }
            periodSeconds: 2
            timeoutSeconds: 5
            failureThreshold: 3
          # Waits while the cluster would have no quorum without this member. Then it gives the service three seconds to stop
          # sending new connections here.
          lifecycle:
            preStop:
              httpGet: { path: /prestop, port: metrics }
      {{- if or $client.secretName $peer.secretName $backup.claimName $backup.keySecretName .Values.extraVolumes }}
      volumes:
        {{- range $side, $tls := .Values.tls }}
        {{- if $tls.secretName }}
        - name: {{ $side }}-tls
          secret: { secretName: {{ toJson $tls.secretName }}, defaultMode: 288 } # 0440
        {{- end }}
        {{- end }}
        {{- with $backup.keySecretName }}
        - name: backup-key
          secret: { secretName: {{ toJson . }}, defaultMode: 288 } # 0440
        {{- end }}
        {{- range .Values.extraVolumes }}
        - {{ toJson . }}
        {{- end }}
        {{- with $backup.claimName }}
        - name: backups
          persistentVolumeClaim: { claimName: {{ toJson . }} }
        {{- end }}
      {{- end }}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.storage.className }}
        storageClassName: {{ toJson . }}
        {{- end }}
        resources:
          requests:
            storage: {{ .Values.storage.size | quote }}
