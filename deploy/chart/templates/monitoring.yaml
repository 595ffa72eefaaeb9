{{- $monitoring := .Values.monitoring | default dict }}
{{- $alerts := $monitoring.alerts | default dict }}
{{- $dashboard := $monitoring.dashboard | default dict }}
{{- if $alerts.enabled }}
{{- $metadata := include "rainband.metadata" (list . "alerts") | fromYaml }}
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata: {{- mergeOverwrite $metadata (dict "labels" ($alerts.labels | default dict)) | toYaml | nindent 2 }}
spec: {{- .Files.Get "files/alerts.yml" | nindent 2 }}
{{- end }}
{{- if $dashboard.enabled }}
{{- $metadata := include "rainband.metadata" (list . "dashboard") | fromYaml }}
{{- $labels := $dashboard.labels | default (dict "grafana_dashboard" "1") }}
---
apiVersion: v1
kind: ConfigMap
metadata: {{- mergeOverwrite $metadata (dict "labels" $labels) | toYaml | nindent 2 }}
data:
  rainband.json: {{ .Files.Get "files/grafana.json" | toJson }}
{{- end }}
