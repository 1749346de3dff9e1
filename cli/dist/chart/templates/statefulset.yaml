{{- if eq (int .Values.replicas) 2 }}
{{- fail "replicas is 2, but two nodes do not survive the loss of one; set it to 1, or to 3 or more" }}
{{- end }}
{{- range $key, $_ := include "odradek.selector" . | fromYaml }}
{{- if hasKey ($.Values.podLabels | default dict) $key }}
{{- fail (printf "podLabels sets %s, by which the chart finds its pods; use another label" $key) }}
{{- end }}
{{- end }}
{{- range .Values.extraVolumes }}
{{- if has .name (list "data" "tmp" "secrets") }}
{{- fail (printf "extraVolumes has a volume called %s, as the chart does; use another name" .name) }}
{{- end }}
{{- end }}
{{- $config := include "odradek.config" . | fromJson }}
{{- /* The chart switches the authorizer on by itself, and that must not lock the nodes out. */}}
{{- $hasOwnAuthorizer := or (hasKey .Values.config "authorizer.class.name") (toJson .Values.env | contains "_AUTHORIZER_CLASS_NAME") }}
{{- $hasSuperUsers := or (get $config "super.users") (toJson .Values.env | contains "_SUPER_USERS") }}
{{- if and (include "odradek.hasLogins" .) (not $hasOwnAuthorizer) (not $hasSuperUsers) }}
{{- fail `clients log in, so the authorizer is on, but config has no super.users; list the nodes' user and an admin there, as "User:node;User:admin". To let everybody who logs in do everything, set authorizer.class.name to "" in config` }}
{{- end }}
{{- /* Every user of a machine can read a process's arguments, but not its variables. */}}
{{- $arguments := dict }}
{{- $variables := dict }}
{{- range $key, $value := $config }}
{{- /* Without toJson, Helm writes 604800000 as 6.048e+08. */}}
{{- $text := kindIs "string" $value | ternary $value (toJson $value) }}
{{- $isSecret := regexMatch `(password|secret|jaas\.config|\.key|\.key\.id|\.token|\.users|connection\.string|credentials\.json)$` $key }}
{{- if or (and $isSecret (ne $key "super.users")) (regexMatch `://[^,]*[@?]` $text) }}
{{- $_ := set $variables (printf "KAFKA_%s" ($key | replace "_" "__" | replace "-" "___" | replace "." "_" | upper)) (replace `\` `\\` $text) }}
{{- else }}
{{- $_ := set $arguments $key $text }}
{{- end }}
{{- end }}
{{- $scheme := get $config "odradek.admin.tls" | toString | lower | eq "true" | ternary "HTTPS" "HTTP" -}}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  {{- include "odradek.metadata" . | nindent 2 }}
spec:
  serviceName: {{ include "odradek.name" . }}
  replicas: {{ .Values.replicas }}
  # No pod is ready without the others, so an ordered start would never get past the first.
  podManagementPolicy: Parallel
  updateStrategy:
    type: RollingUpdate
  minReadySeconds: {{ .Values.minReadySeconds }}
  selector:
    matchLabels:
      {{- include "odradek.selector" . | nindent 6 }}
  template:
    metadata:
      labels:
        {{- include "odradek.selector" . | nindent 8 }}
        {{- with .Values.podLabels }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
      annotations: {{ toJson .Values.podAnnotations }}
    spec:
      {{- with include "odradek.serviceAccount" . }}
      serviceAccountName: {{ quote . }}
      {{- end }}
      automountServiceAccountToken: false
      # A service called kafka would add KAFKA_* variables.
      enableServiceLinks: false
      terminationGracePeriodSeconds: {{ .Values.terminationGracePeriodSeconds }}
      securityContext: {{ toJson .Values.podSecurityContext }}
      imagePullSecrets: {{ toJson .Values.imagePullSecrets }}
      nodeSelector: {{ toJson .Values.nodeSelector }}
      tolerations: {{ toJson .Values.tolerations }}
      topologySpreadConstraints: {{ toJson .Values.topologySpreadConstraints }}
      affinity:
        {{- with .Values.affinity }}
        {{- toYaml . | nindent 8 }}
        {{- else }}
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels:
                    {{- include "odradek.selector" . | nindent 20 }}
        {{- end }}
      containers:
        - name: odradek
          image: "{{ .Values.image.repository }}:{{ .Values.image.tag | default .Chart.AppVersion }}"
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          command: [odradek, serve]
          args:
            {{- range $key, $text := $arguments }}
            - {{ printf "--set=%s=%s" $key $text | quote }}
            {{- end }}
          env:
            - name: POD_NAME
              valueFrom:
                fieldRef: {fieldPath: metadata.name}
            - name: POD_CPUS
              valueFrom:
                resourceFieldRef: {resource: requests.cpu, divisor: "1"}
            {{- with .Values.adminTokenSecret }}
            - name: KAFKA_ODRADEK_ADMIN_TOKEN
              valueFrom:
                secretKeyRef: {name: {{ quote . }}, key: token}
            {{- end }}
            {{- with .Values.env }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
            {{- range $name, $text := $variables }}
            - {name: {{ $name }}, value: {{ toJson $text }}}
            {{- end }}
          envFrom: {{ toJson .Values.envFrom }}
          ports:
            - {name: kafka, containerPort: 9092}
            - {name: controller, containerPort: 9093}
            - {name: admin, containerPort: 9644}
            {{- if .Values.schemaRegistry }}
            - {name: registry, containerPort: 8081}
            {{- end }}
          # An hour, for the recovery of large logs and the wait for the other pods.
          startupProbe:
            httpGet: {path: /healthz, port: admin, scheme: {{ $scheme }}}
            periodSeconds: 2
            timeoutSeconds: 5
            failureThreshold: 1800
          livenessProbe:
            httpGet: {path: /healthz, port: admin, scheme: {{ $scheme }}}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          # Not /readyz: rolling restarts and the disruption budget must wait until the replicas are in the ISR.
          readinessProbe:
            httpGet: {path: /caughtupz, port: admin, scheme: {{ $scheme }}}
            periodSeconds: 2
            timeoutSeconds: 5
          resources: {{ toJson .Values.resources }}
          terminationMessagePolicy: FallbackToLogsOnError
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
          volumeMounts:
            - {name: data, mountPath: /var/lib/kafka/data}
            - {name: tmp, mountPath: /tmp}
            {{- if .Values.secretName }}
            - {name: secrets, mountPath: /etc/kafka/secrets, readOnly: true}
            {{- end }}
            {{- with .Values.extraVolumeMounts }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
      volumes:
        - name: tmp
          emptyDir: {}
        {{- with .Values.secretName }}
        - name: secrets
          secret:
            secretName: {{ quote . }}
        {{- end }}
        {{- with .Values.extraVolumes }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.storage.className }}
        storageClassName: {{ quote . }}
        {{- end }}
        resources:
          requests:
            storage: {{ .Values.storage.size }}
