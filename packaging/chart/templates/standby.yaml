{{- $standby := include "kontiki.standby" . | fromJson }}
{{- if $standby }}
{{- $source := $standby.source }}
{{- $client := .Values.tls.client -}}
# The follower, which replicates the source into the members.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ include "kontiki.name" . }}-standby
  namespace: {{ .Release.Namespace | quote }}
  labels: {{ merge (include "kontiki.standbySelector" . | fromYaml) (include "kontiki.labels" . | fromYaml) | toJson }}
spec:
  # During an update, the new follower waits until the old one has stopped.
  replicas: 1
  selector:
    matchLabels: {{- include "kontiki.standbySelector" . | nindent 6 }}
  template:
    metadata:
      labels: {{ merge (include "kontiki.standbySelector" . | fromYaml) (.Values.podLabels | default dict) | toJson }}
      {{- with .Values.podAnnotations }}
      annotations: {{ toJson . }}
      {{- end }}
    spec:
      automountServiceAccountToken: false
      # The variables for a service with a name like kontiki would look like settings.
      enableServiceLinks: false
      {{- include "kontiki.pod" . | nindent 6 }}
      containers:
        - name: follower
          {{- include "kontiki.image" . | nindent 10 }}
          args:
            - standby
            - follow
            {{- range $flag, $value := dict "from-tenant" $source.tenant "tenant" $standby.tenant "prefix" $standby.prefix }}
            {{- if $value }}
            - {{ include "kontiki.flag" (list $flag $value) }}
            {{- end }}
            {{- end }}
            {{- with include "kontiki.toolFlags" $standby.flags | trim }}
            {{- . | nindent 12 }}
            {{- end }}
          {{- with $standby.secretName }}
          envFrom:
            - secretRef: { name: {{ toJson . }} }
          {{- end }}
          # These are variables instead of flags, so that `kubectl exec … -- kontiki standby status` gets them too.
          env:
            - { name: KONTIKI_FROM, value: {{ join "," $source.endpoints | replace "$" "$$" | toJson }} }
            {{- if $source.tlsSecretName }}
            - { name: KONTIKI_FROM_CACERT, value: /etc/kontiki/source/ca.crt }
            {{- if $source.clientCertificate }}
            - { name: KONTIKI_FROM_CERT, value: /etc/kontiki/source/tls.crt }
            - { name: KONTIKI_FROM_KEY, value: /etc/kontiki/source/tls.key }
            {{- end }}
            {{- end }}
            - { name: KONTIKI_TO, value: {{ include "kontiki.memberUrls" . | toJson }} }
            {{- if $client.secretName }}
            - { name: KONTIKI_TO_CACERT, value: /etc/kontiki/client/ca.crt }
            {{- if $client.requireCertificate }}
            - { name: KONTIKI_TO_CERT, value: /etc/kontiki/client/tls.crt }
            - { name: KONTIKI_TO_KEY, value: /etc/kontiki/client/tls.key }
            {{- end }}
            {{- end }}
            - { name: TMPDIR, value: /var/lib/kontiki }
          terminationMessagePolicy: FallbackToLogsOnError
          resources: {{ $standby.resources | default dict | toJson }}
          securityContext:
            readOnlyRootFilesystem: true
            allowPrivilegeEscalation: false
            capabilities: { drop: [ALL] }
          volumeMounts:
            # The image declares a volume at this path, so a container runtime would otherwise add one without a size limit.
            - { name: spool, mountPath: /var/lib/kontiki }
            {{- if $source.tlsSecretName }}
            - { name: source-tls, mountPath: /etc/kontiki/source, readOnly: true }
            {{- end }}
            {{- if $client.secretName }}
            - { name: client-tls, mountPath: /etc/kontiki/client, readOnly: true }
            {{- end }}
      volumes:
        - name: spool
          emptyDir: { sizeLimit: {{ toJson $standby.spoolSize }} }
        {{- range $side, $secret := dict "source" $source.tlsSecretName "client" $client.secretName }}
        {{- if $secret }}
        - name: {{ $side }}-tls
          secret: { secretName: {{ toJson $secret }}, defaultMode: 288 } # 0440
        {{- end }}
        {{- end }}
{{- end }}
