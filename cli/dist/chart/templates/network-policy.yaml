{{- /* `helm upgrade --reuse-values` lacks the defaults that the installed chart did not have. */}}
{{- $policy := .Values.networkPolicy | default dict }}
{{- if dig "enabled" true $policy }}
{{- $config := include "odradek.config" . | fromJson }}
{{- $controllers := get $config "controller.listener.names" | default "CONTROLLER" | upper | nospace | splitList "," }}
{{- $addresses := list }}
{{- range $config.listeners | nospace | splitList "," }}
{{- if not (has (splitList "://" . | first | upper) $controllers) }}
{{- $addresses = append $addresses . }}
{{- end }}
{{- end }}
{{- $addresses = concat $addresses (pick $config "odradek.registry.listener" "odradek.console.listener" | values) }}
{{- $ports := list }}
{{- range compact $addresses | sortAlpha }}
{{- $ports = append $ports (dict "port" (splitList ":" . | last | int)) }}
{{- end }}
{{- /* The metrics name topics and groups, which a client with a login sees only by an ACL. */}}
{{- $hidesMetrics := and (include "odradek.hasLogins" .) (not .Values.adminTokenSecret) -}}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  {{- include "odradek.metadata" . | nindent 2 }}
spec:
  podSelector:
    matchLabels:
      {{- include "odradek.selector" . | nindent 6 }}
  policyTypes: [Ingress]
  # No policy holds back the kubelet's probes or `kubectl port-forward`.
  ingress:
    - from:
        - podSelector:
            matchLabels:
              {{- include "odradek.selector" . | nindent 14 }}
    - ports: {{ toJson $ports }}
      from: {{ $policy.clients | default list | toJson }}
    {{- if or $policy.metrics (not $hidesMetrics) }}
    - ports: [{port: admin}]
      from: {{ $policy.metrics | default $policy.clients | default list | toJson }}
    {{- end }}
{{- end }}
