{{/* Kubernetes appends 11 characters for a label, whose limit is 63. */}}
{{- define "odradek.name" -}}
{{- ternary .Release.Name (printf "%s-odradek" .Release.Name) (contains "odradek" .Release.Name) | trunc 52 | trimSuffix "-" -}}
{{- end }}

{{- define "odradek.selector" -}}
app.kubernetes.io/name: odradek
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end }}

{{- define "odradek.labels" -}}
{{ include "odradek.selector" . }}
app.kubernetes.io/managed-by: {{ .Release.Service }}
{{- end }}

{{- define "odradek.metadata" -}}
name: {{ include "odradek.name" . }}
namespace: {{ .Release.Namespace | quote }}
labels:
  {{- include "odradek.labels" . | nindent 2 }}
{{- end }}

{{/* An empty name leaves the pods with the namespace's default account. */}}
{{- define "odradek.serviceAccount" -}}
{{- with .Values.serviceAccount -}}
{{ .name | default (.create | default false | ternary (include "odradek.name" $) "") }}
{{- end -}}
{{- end }}

{{- define "odradek.domain" -}}
{{ include "odradek.name" . }}.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}
{{- end }}

{{/* Only the first three pods, so that adding more restarts none. */}}
{{- define "odradek.servers" -}}
{{- range $pod := until (min 3 .Values.replicas | int) -}}
{{ if $pod }},{{ end }}{{ include "odradek.name" $ }}-{{ $pod }}.{{ include "odradek.domain" $ }}:9092
{{- end -}}
{{- end }}

{{/* Not empty if clients must log in, by SASL or by a certificate. */}}
{{- define "odradek.hasLogins" -}}
{{- $settings := list .Values.securityProtocol .Values.config .Values.env | toJson | lower -}}
{{- regexFind `sasl_(plaintext|ssl)|client.auth"(:|,"value":)"required` $settings -}}
{{- end }}

{{/* All settings of a node, as JSON. */}}
{{- define "odradek.config" -}}
{{- mergeOverwrite (include "odradek.defaults" . | fromYaml) .Values.config | toJson -}}
{{- end }}

{{/* Pod 0 begins a cluster only if all join addresses are empty nodes, so a lost volume begins no second one. */}}
{{- define "odradek.defaults" -}}
odradek.cluster: true
odradek.join: {{ include "odradek.servers" . }}
listeners: {{ .Values.securityProtocol }}://:9092
advertised.listeners: {{ .Values.securityProtocol }}://$(POD_NAME).{{ include "odradek.domain" . }}:9092
inter.broker.listener.name: {{ .Values.securityProtocol }}
odradek.admin.listener: ":9644"
log.dirs: /var/lib/kafka/data
cores.count: $(POD_CPUS)
{{- /* A lower factor would count as chosen, and its topics would keep it when the release grows. */}}
{{- if ge (int .Values.replicas) 3 }}
default.replication.factor: 3
{{- end }}
{{- if include "odradek.hasLogins" . }}
authorizer.class.name: org.apache.kafka.metadata.authorizer.StandardAuthorizer
{{- end }}
{{- if .Values.schemaRegistry }}
odradek.registry.listener: ":8081"
# It is then as open as the clients' listener. Only the user may allow passwords in clear text.
{{- $settings := list .Values.securityProtocol .Values.config .Values.env | toYaml | lower }}
{{- if not (regexMatch "sasl_(plaintext|ssl)|client.auth.*(requ|[$])|(listeners|protocol.map).*[$][{]" $settings) }}
odradek.registry.allow.insecure: true
{{- end }}
{{- if hasSuffix "SSL" .Values.securityProtocol }}
odradek.registry.tls: true
{{- end }}
{{- end }}
{{- end }}
