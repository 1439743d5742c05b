{{- include "store.refusals" . }}
{{- $name := include "store.name" . }}
{{- $values := .Values }}
{{- $tls := .Values.tls.secretName }}
{{- $backup := .Values.backup }}
{{- $any := ternary "[::]" "0.0.0.0" (.Values.ipv6 | default false) }}
{{- $host := printf "$(POD_NAME).%s" (include "store.domain" .) }}
{{- $stores := include "store.selector" . | fromYaml }}
{{- $flags := dict }}
{{- /* The other stores do not know the address of a new pod, so they check the certificate's common name instead. */}}
{{- if $tls }}
  {{- $flags = dict "peer-skip-client-san-verification" true "peer-cert-allowed-cn" .Values.tls.commonName }}
{{- end }}
{{- range $flag, $value := .Values.settings }}
  {{- if kindIs "invalid" $value }}
    {{- /* null removes a setting. */}}
  {{- else if and $tls (eq $flag "peer-cert-allowed-cn") }}
    {{- $_ := set $flags $flag (list $values.tls.commonName $value) }}
  {{- else }}
    {{- $_ := set $flags $flag $value }}
  {{- end }}
{{- end }}
{{- range $zone, $count := .Values.zones }}
{{- $labels := merge (dict "kontiki/zone" $zone) $stores }}
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {{- include "store.metadata" (list $ (include "store.statefulSet" (list $ $zone))) | nindent 2 }}
spec:
  replicas: {{ int $count }}
  serviceName: {{ $name }}-stores
  podManagementPolicy: Parallel
  # Kubernetes would update all zones at the same time, and so take the majority of every range.
  updateStrategy: { type: OnDelete }
  selector:
    matchLabels: {{ toJson $labels }}
  template:
    metadata:
      labels: {{ toJson $labels }}
      annotations: {{ $values.podAnnotations | default dict | toJson }}
    spec:
      {{- with $values.serviceAccountName }}
      serviceAccountName: {{ toJson . }}
      {{- end }}
      automountServiceAccountToken: false
      enableServiceLinks: false
      securityContext: {{ $values.podSecurityContext | default dict | toJson }}
      imagePullSecrets: [{{ range $values.image.pullSecrets }}{ name: {{ toJson . }} }, {{ end }}]
      priorityClassName: {{ toJson $values.priorityClassName }}
      nodeSelector: {{ merge (ternary (dict $values.zoneLabel $zone) dict (ne $values.zoneLabel "")) ($values.nodeSelector | default dict) | toJson }}
      tolerations: {{ $values.tolerations | default list | toJson }}
      {{- $apart := dict "topologyKey" "kubernetes.io/hostname" "labelSelector" (dict "matchLabels" $stores) }}
      affinity:
        podAntiAffinity:
          {{- if eq $values.antiAffinity "required" }}
          requiredDuringSchedulingIgnoredDuringExecution: [{{ toJson $apart }}]
          {{- else }}
          preferredDuringSchedulingIgnoredDuringExecution: [{ weight: 100, podAffinityTerm: {{ toJson $apart }} }]
          {{- end }}
      containers:
        - name: kontiki
          image: {{ printf "%s:%s" $values.image.repository ($values.image.tag | default $.Chart.AppVersion) | toJson }}
          imagePullPolicy: {{ $values.image.pullPolicy }}
          args:
            - store
            - --data-dir=/var/lib/kontiki/data
            - --zone={{ $zone }}
            - --listen={{ $any }}:2379
            - --peer-listen={{ $any }}:2380
            - --advertise={{ $host }}:2379
            - --peer-advertise={{ $host }}:2380
            {{- range $side := ternary (list "" "peer-") list (ne $tls "") }}
            - --{{ $side }}cert-file=/etc/kontiki/tls/tls.crt
            - --{{ $side }}key-file=/etc/kontiki/tls/tls.key
            - --{{ $side }}trusted-ca-file=/etc/kontiki/tls/ca.crt
            {{- end }}
            {{- if or $backup.to $backup.claimName }}
            - {{ include "store.flag" (list "backup-to" ($backup.to | default "/var/backups/kontiki")) }}
            {{- if $backup.keySecretName }}
            - --backup-age-key-file=/etc/kontiki/backup/age.key
            {{- end }}
            {{- end }}
            {{- range $flag, $value := $flags }}
            {{- if eq (toString $value) "true" }}
            - {{ printf "--%s" $flag | toJson }}
            {{- else if ne (toString $value) "false" }}
            - {{ include "store.flag" (list $flag $value) }}
            {{- end }}
            {{- end }}
          envFrom:
            - configMapRef: { name: {{ $name }} }
            {{- with $backup.secretName }}
            - secretRef: { name: {{ toJson . }} }
            {{- end }}
          env:
            - name: POD_NAME
              valueFrom: { fieldRef: { fieldPath: metadata.name } }
            # Long files of changes wait here before they are saved.
            - { name: TMPDIR, value: /var/lib/kontiki }
            # With these, `kubectl exec POD -- kontiki ranges …` needs no flags.
            - { name: KONTIKI_ENDPOINTS, value: "{{ $host }}:2379" }
            {{- if $tls }}
            - { name: KONTIKI_CACERT, value: /etc/kontiki/tls/ca.crt }
            - { name: KONTIKI_CERT, value: /etc/kontiki/tls/tls.crt }
            - { name: KONTIKI_KEY, value: /etc/kontiki/tls/tls.key }
            {{- end }}
            {{- range $values.env }}
            - {{ toJson . }}
            {{- end }}
          ports:
            - { name: client, containerPort: 2379 }
            - { name: peer, containerPort: 2380 }
          {{- /* Kubernetes shows no certificate. A store is alive without the others, so that it is not restarted for them. */}}
          {{- $lives := ternary "tcpSocket: { port: client }" "httpGet: { path: /livez, port: client }" (ne $tls "") }}
          startupProbe: { {{ $lives }}, periodSeconds: 2, timeoutSeconds: 5, failureThreshold: 900 }
          livenessProbe: { {{ $lives }}, periodSeconds: 10, timeoutSeconds: 10, failureThreshold: 6 }
          readinessProbe:
            {{- if $tls }}
            exec: { command: [kontiki, ranges, access, list, --command-timeout=3s] }
            {{- else }}
            httpGet: { path: /health, port: client }
            {{- end }}
            periodSeconds: 5
            timeoutSeconds: 10
          terminationMessagePolicy: FallbackToLogsOnError
          resources: {{ $values.resources | default dict | toJson }}
          securityContext:
            readOnlyRootFilesystem: true
            allowPrivilegeEscalation: false
            capabilities: { drop: [ALL] }
          volumeMounts:
            - { name: data, mountPath: /var/lib/kontiki }
            {{- if $tls }}
            - { name: tls, mountPath: /etc/kontiki/tls, readOnly: true }
            {{- end }}
            {{- if $backup.keySecretName }}
            - { name: backup-key, mountPath: /etc/kontiki/backup, readOnly: true }
            {{- end }}
            {{- if $backup.claimName }}
            - { name: backups, mountPath: /var/backups/kontiki }
            {{- end }}
            {{- range $values.extraVolumeMounts }}
            - {{ toJson . }}
            {{- end }}
      volumes:
        {{- range $values.extraVolumes }}
        - {{ toJson . }}
        {{- end }}
        {{- range $volume, $secret := dict "tls" $tls "backup-key" $backup.keySecretName }}
        {{- if $secret }}
        - { name: {{ $volume }}, secret: { secretName: {{ toJson $secret }}, defaultMode: 288 } } # 0440
        {{- end }}
        {{- end }}
        {{- with $backup.claimName }}
        - { name: backups, persistentVolumeClaim: { claimName: {{ toJson . }} } }
        {{- end }}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        {{- with $values.storage.className }}
        storageClassName: {{ toJson . }}
        {{- end }}
        resources:
          requests:
            storage: {{ $values.storage.size | quote }}
{{- end }}
