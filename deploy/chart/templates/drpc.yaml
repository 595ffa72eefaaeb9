{{- define "rainband.drpc" -}}
container:
  args: [drpc, --host, {{ quote .Values.ui.host }}, --port, {{ quote .Values.drpc.port }}, --max-waiting, {{ int .Values.drpc.maxWaiting | quote }}]
  ports: [{name: http, containerPort: {{ .Values.drpc.port }}}]
  {{- $probes := include "rainband.tcpProbes" .Values.drpc.port | fromYaml }}
  {{- omit $probes "readinessProbe" | toYaml | nindent 2 }}
  readinessProbe: {httpGet: {path: /ready, port: {{ .Values.drpc.port }}}, periodSeconds: 2, timeoutSeconds: 5}
  # Calls keep coming until every node has removed the pod from the Service.
  lifecycle: {preStop: {exec: {command: [sleep, "5"]}}}
# That pause, and the 21 s in which the server finishes its calls.
stopSeconds: 40
# The workers of some jobs may know the pod's old address for the 30 s that DNS is cached.
minReadySeconds: 35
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
