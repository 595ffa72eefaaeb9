{{/* Takes a list: peers, and a port. A rule without peers would admit everybody, so there is none then. */}}
{{- define "rainband.admit" -}}
{{- with first . }}
- {from: {{ toJson . }}, ports: [{port: {{ last $ }}}]}
{{- end }}
{{- end }}

{{- $policy := .Values.networkPolicy | default dict }}
{{- if $policy.enabled }}
{{- $release := omit (include "rainband.selector" (list . "any") | fromYaml) "app.kubernetes.io/component" }}
{{- $rules := dict "nimbus" (include "rainband.admit" (list $policy.clients .Values.nimbus.port)) }}
{{- if .Values.ui.enabled }}
{{- $visitors := include "rainband.admit" (list $policy.visitors (include "rainband.frontPort" .)) }}
{{- $_ := set $rules "ui" (print $visitors (include "rainband.admit" (list $policy.scrapers .Values.ui.port))) }}
{{- end }}
{{- if .Values.drpc.enabled }}
{{- $_ := set $rules "drpc" (include "rainband.admit" (list $policy.callers .Values.drpc.port)) }}
{{- end }}
{{- $forWorkers := empty $policy.workerRules | ternary "" (toYaml $policy.workerRules) }}
{{- $_ := set $rules "supervisor" $forWorkers }}
{{- range $name, $_ := .Values.pools }}{{ $_ := set $rules (printf "supervisor-%s" $name) $forWorkers }}{{ end }}
{{- range $component, $more := $rules }}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {{- include "rainband.metadata" (list $ $component) | nindent 2 }}
spec:
  podSelector:
    matchLabels: {{- include "rainband.selector" (list $ $component) | nindent 6 }}
  policyTypes: [Ingress]
  ingress:
    - from: [{podSelector: {matchLabels: {{ toJson $release }}}}]
    {{- with trim $more }}{{ nindent 4 . }}{{ end }}
{{- end }}
{{- end }}
