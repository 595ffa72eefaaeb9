{{- define "rainband.ui" -}}
container:
  args: [ui]
  ports: [{name: http, containerPort: {{ .Values.ui.port }}}]
  {{- include "rainband.tcpProbes" .Values.ui.port | nindent 2 }}
{{- with .Values.ui.proxy }}
sidecar: {{- toYaml . | nindent 2 }}
{{- end }}
settings:
  ui.host: {{ quote .Values.ui.host }}
  ui.port: {{ .Values.ui.port }}
  ui.tokens.file: /etc/rainband/tokens/tokens.json
{{ include "rainband.tokensVolume" . }}
{{- end }}

{{/* The volumes of a pod that checks tokens, and keeps no state. */}}
{{- define "rainband.tokensVolume" -}}
volumeMounts: [{name: tokens, mountPath: /etc/rainband/tokens, readOnly: true}]
volumes:
  - {name: state, emptyDir: {}}
  - name: tokens
    secret:
      secretName: {{ include "rainband.tokens" . | quote }}
      items: [{key: tokens.json, path: tokens.json}]
      defaultMode: 0440
{{- end }}

{{- if .Values.ui.enabled }}
{{- if and .Values.ui.proxy (eq (include "rainband.frontPort" . | int) (int .Values.ui.port)) }}
{{- fail "The proxy and the page share a pod, so they need different ports. Change ui.proxy.ports or ui.port" }}
{{- end }}
{{- $own := include "rainband.ui" . | fromYaml }}
apiVersion: v1
kind: Service
metadata:
  {{- include "rainband.metadata" (list . "ui") | nindent 2 }}
  {{- with dig "service" "annotations" dict .Values.ui }}
  annotations: {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  type: {{ dig "service" "type" "ClusterIP" .Values.ui }}
  selector: {{- include "rainband.selector" (list . "ui") | nindent 4 }}
  ports:
    - {name: http, port: {{ .Values.ui.port }}}
    {{- if .Values.ui.proxy }}
    - {name: proxy, port: {{ include "rainband.frontPort" . }}}
    {{- end }}
---
apiVersion: apps/v1
kind: Deployment
metadata: {{- include "rainband.metadata" (list . "ui") | nindent 2 }}
spec:
  replicas: 1
  selector:
    matchLabels: {{- include "rainband.selector" (list . "ui") | nindent 6 }}
  template: {{- include "rainband.pod" (dict "root" . "component" "ui" "values" .Values.ui "own" $own) | nindent 4 }}
{{- end }}
