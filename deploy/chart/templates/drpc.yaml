{{- define "rainband.drpc" -}}
container:
  args: [drpc, --host, {{ quote .Values.ui.host }}, --port, {{ quote .Values.drpc.port }}, --max-waiting, {{ int .Values.drpc.maxWaiting | quote }}]
  ports: [{name: http, containerPort: {{ .Values.drpc.port }}}]
  {{- include "rainband.tcpProbes" .Values.drpc.port | nindent 2 }}
settings:
  ui.tokens.file: /etc/rainband/tokens/tokens.json
{{ include "rainband.tokensVolume" . }}
{{- end }}

{{- /* Each worker connects to every server, so these need the stable names of a StatefulSet. Callers may use any. */}}
{{- if .Values.drpc.enabled }}
{{- $own := include "rainband.drpc" . | fromYaml }}
{{ include "rainband.statefulSet" (dict "root" . "component" "drpc" "values" .Values.drpc "own" $own) }}
---
apiVersion: v1
kind: Service
metadata: {{- include "rainband.metadata" (list . "calls") | nindent 2 }}
spec:
  selector: {{- include "rainband.selector" (list . "drpc") | nindent 4 }}
  ports: [{name: http, port: {{ .Values.drpc.port }}}]
{{- end }}
