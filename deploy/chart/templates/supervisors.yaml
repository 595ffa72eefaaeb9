{{- define "rainband.supervisor" -}}
container:
  args:
    - supervisor
    - --stop-workers
    {{- with dig "resources" "requests" "cpu" "" . | toString }}
    - --resource=cpu={{ divf (trimSuffix "m" .) (hasSuffix "m" . | ternary 1000 1) }}
    {{- end }}
    {{- range $name, $amount := .offers }}
    - --resource={{ $name }}={{ $amount }}
    {{- end }}
  ports: [{name: health, containerPort: {{ .port }}}, {name: copies, containerPort: {{ sub .port 1 }}}]
  startupProbe: {httpGet: {path: /live, port: {{ .port }}}, periodSeconds: 2, failureThreshold: 90}
  # Ready means that Nimbus knows its slots. Only then does an upgrade drain the next pod.
  readinessProbe: {httpGet: {path: /ready, port: {{ .port }}}, periodSeconds: 5, timeoutSeconds: 5}
  livenessProbe: {httpGet: {path: /live, port: {{ .port }}}, timeoutSeconds: 5, failureThreshold: 6}
  {{- if .drainSeconds }}
  lifecycle:
    preStop:
      exec:
        command: [sh, -c, 'rainband drain "$RAINBAND_SUPERVISOR_ID" --stopping --timeout {{ .drainSeconds }}']
  {{- end }}
stopSeconds: {{ add .drainSeconds 30 }}
fromPod:
  supervisor.id: metadata.name
  supervisor.host: status.podIP
settings:
  supervisor.health.port: {{ .port }}
  supervisor.copy.port: {{ sub .port 1 }}
  supervisor.slots.ports: {{ untilStep (add1 .port | int) (add .port .slots 1 | int) 1 | toJson }}
{{- if .secrets }}
  supervisor.secrets.dir: /etc/rainband/secrets
volumeMounts: [{name: secrets, mountPath: /etc/rainband/secrets, readOnly: true}]
volumes:
  - name: secrets
    projected:
      defaultMode: 0440
      sources:
        {{- range .secrets }}
        - secret: {name: {{ quote . }}}
        {{- end }}
{{- end }}
{{- end }}

{{/* What rainband.pod takes for each pool, without the root, by component. */}}
{{- define "rainband.pools" -}}
{{- $pools := dict "supervisor" (omit .Values.supervisor "podPatch") }}
{{- range $name, $differences := .Values.pools }}
{{- $_ := set $pools (printf "supervisor-%s" $name) (mergeOverwrite (deepCopy $pools.supervisor) $differences) }}
{{- end }}
{{- range $component, $values := $pools }}
{{- $own := include "rainband.supervisor" $values | fromYaml }}
{{- $_ := set $own "inheritedPatch" $.Values.supervisor.podPatch }}
{{- if $.Values.drpc.enabled }}
{{- $_ := set $own.settings "supervisor.drpc.servers" (include "rainband.drpcServers" $) }}
{{- $token := dict "name" (include "rainband.tokens" $) "key" $.Values.drpc.tokenKey "optional" true }}
{{- $_ := set $own "env" (list (dict "name" "RAINBAND_SECRET_DRPC_TOKEN" "valueFrom" (dict "secretKeyRef" $token))) }}
{{- end }}
{{- /* Workers inherit only the variables that are named. */}}
{{- $passed := mergeOverwrite (deepCopy $.Values.config) ($values.config | default dict) | dig "supervisor.worker.env" list | toStrings }}
{{- range $values.env }}{{ $passed = append $passed .name }}{{ end }}
{{- with $passed }}{{ $_ := set $own.settings "supervisor.worker.env" (join "," .) }}{{ end }}
{{ $component }}: {{ toJson (dict "component" $component "values" $values "own" $own) }}
{{- end }}
{{- end }}

{{- range $pool := include "rainband.pools" . | fromYaml }}
---
{{ include "rainband.statefulSet" (set $pool "root" $) }}
{{- end }}
