{{- $monitor := .Values.ui.serviceMonitor | default dict }}
{{- if $monitor.enabled }}
{{- if not .Values.ui.enabled }}{{ fail "The page serves the metrics. Set ui.enabled=true, or ui.serviceMonitor.enabled=false" }}{{ end }}
{{- $metadata := include "rainband.metadata" (list . "ui") | fromYaml }}
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata: {{- mergeOverwrite $metadata (dict "labels" ($monitor.labels | default dict)) | toYaml | nindent 2 }}
spec:
  selector:
    matchLabels: {{- include "rainband.selector" (list . "ui") | nindent 6 }}
  endpoints:
    - port: http
      path: /metrics
      interval: {{ $monitor.interval | default "30s" | quote }}
      authorization:
        credentials:
          name: {{ include "rainband.tokens" . | quote }}
          key: {{ $monitor.tokenKey | default "read" | quote }}
{{- end }}
