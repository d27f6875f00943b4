{{- $isSql := eq .Values.mode "sql" }}
{{- $scheme := ternary "HTTPS" "HTTP" $isSql }}
{{- $selector := include "quorate.selector" . | fromYaml -}}
apiVersion: apps/v1
kind: StatefulSet
metadata: {{- include "quorate.metadata" (list . "") | nindent 2 }}
spec:
  serviceName: {{ .Release.Name }}-peers
  replicas: {{ .Values.replicas }}
  # No pod is ready without a quorum, so all must start together. Updates still go one by one.
  podManagementPolicy: Parallel
  minReadySeconds: {{ .Values.rollout.minReadySeconds }}
  updateStrategy:
    type: RollingUpdate
    rollingUpdate: {partition: {{ .Values.rollout.partition }}}
  selector:
    matchLabels: {{ toJson $selector }}
  volumeClaimTemplates:
    - apiVersion: v1
      kind: PersistentVolumeClaim
      metadata: {name: data}
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.storage.className }}
        storageClassName: {{ quote . }}
        {{- end }}
        resources:
          requests: {storage: {{ .Values.storage.size }}}
  template:
    metadata:
      labels: {{ merge dict $selector .Values.podLabels | toJson }}
      {{- $annotations := deepCopy .Values.podAnnotations }}
      {{- with .Values.sql.accessRules }}
      # Each pod carries its own rules. So a mistake stops the rollout, and cannot reach the older pods.
      {{- $_ := set $annotations "quorate/access-rules" . }}
      {{- end }}
      annotations: {{ toJson $annotations }}
    spec:
      {{- include "quorate.pod" . | nindent 6 }}
      {{- if $isSql }}
      terminationGracePeriodSeconds: {{ add .Values.sql.drainDelaySeconds .Values.sql.drainTimeoutSeconds 25 }}
      {{- end }}
      topologySpreadConstraints:
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          labelSelector: {matchLabels: {{ toJson $selector }}}
          {{- if eq .Values.spread.zones "required" }}
          whenUnsatisfiable: DoNotSchedule
          minDomains: 3
          {{- else }}
          whenUnsatisfiable: ScheduleAnyway
          {{- end }}
      affinity:
        podAntiAffinity:
          {{- $term := dict "topologyKey" "kubernetes.io/hostname" "labelSelector" (dict "matchLabels" $selector) }}
          {{- if eq .Values.spread.hosts "required" }}
          requiredDuringSchedulingIgnoredDuringExecution: [{{ toJson $term }}]
          {{- else }}
          preferredDuringSchedulingIgnoredDuringExecution: [{weight: 100, podAffinityTerm: {{ toJson $term }}}]
          {{- end }}
      containers:
        - {{ include "quorate.container" . | indent 10 | trim }}
          command: {{- include "quorate.script" (list . "start") | nindent 12 }}
          args:
            {{- include (print "quorate.flags." .Values.mode) . | nindent 12 }}
            - --cert-file=/etc/quorate/server/tls.crt
            - --key-file=/etc/quorate/server/tls.key
            {{- concat (include "quorate.peerFlags" . | splitList " ") .Values.extraArgs | toYaml | nindent 12 }}
          env:
            {{- include "quorate.env" . | nindent 12 }}
            - name: POD
              valueFrom:
                fieldRef: {fieldPath: metadata.name}
            # By reference, so that growth restarts no pod.
            - name: REPLICAS
              valueFrom:
                configMapKeyRef: {name: {{ quote .Release.Name }}, key: replicas}
            {{- if $isSql }}
            - {name: ZONES, value: {{ .Values.spread.zones }}}
            - name: ZONE
              valueFrom:
                fieldRef: {fieldPath: "metadata.labels['topology.kubernetes.io/zone']"}
            {{- else }}
            - {name: RESTORE_FROM, value: {{ quote .Values.store.restoreFrom }}}
            {{- end }}
            {{- if .Values.backups.keySecret }}
            - {name: BACKUP_KEY, value: /etc/quorate/backup/key}
            {{- end }}
            {{- range .Values.extraEnv }}
            - {{ toJson . }}
            {{- end }}
          {{- with .Values.backups.credentialsSecret }}
          envFrom:
            - secretRef: {name: {{ quote . }}}
          {{- end }}
          ports:
            {{- range $name, $port := include "quorate.ports" . | fromYaml }}
            - {name: {{ $name }}, containerPort: {{ $port }}}
            {{- end }}
          # A restore or the wait for admission may take an hour. /livez needs no quorum.
          startupProbe:
            httpGet: {path: /livez, port: metrics, scheme: {{ $scheme }}}
            periodSeconds: 3
            timeoutSeconds: 3
            failureThreshold: 1200
          livenessProbe:
            httpGet: {path: /livez, port: metrics, scheme: {{ $scheme }}}
            timeoutSeconds: 10
            failureThreshold: 6
          readinessProbe:
            httpGet: {path: /readyz, port: metrics, scheme: {{ $scheme }}}
            periodSeconds: 3
            timeoutSeconds: 3
          resources:
            requests: {cpu: {{ quote .Values.cpu }}, memory: {{ .Values.memory }}}
            limits: {memory: {{ .Values.memory }}}
          volumeMounts:
            - {name: data, mountPath: /var/lib/quorate}
            {{- include "quorate.mounts" . | nindent 12 }}
            {{- if $isSql }}
            - {name: password, mountPath: /etc/quorate/password, readOnly: true}
            {{- end }}
            {{- if .Values.sql.accessRules }}
            - {name: access, mountPath: /etc/quorate/access, readOnly: true}
            {{- end }}
            {{- if .Values.backups.keySecret }}
            - {name: backup-key, mountPath: /etc/quorate/backup, readOnly: true}
            {{- end }}
            {{- range .Values.extraVolumeMounts }}
            - {{ toJson . }}
            {{- end }}
      volumes:
        {{- include "quorate.volumes" . | nindent 8 }}
        {{- if $isSql }}
        - name: password
          secret: {secretName: {{ include "quorate.passwordSecret" . | quote }}, defaultMode: 0440}
        {{- end }}
        {{- if .Values.sql.accessRules }}
        - name: access
          downwardAPI:
            items:
              - path: pg_hba.conf
                fieldRef: {fieldPath: "metadata.annotations['quorate/access-rules']"}
        {{- end }}
        {{- with .Values.backups.keySecret }}
        - name: backup-key
          secret: {secretName: {{ quote . }}, defaultMode: 0440}
        {{- end }}
        {{- range .Values.extraVolumes }}
        - {{ toJson . }}
        {{- end }}
