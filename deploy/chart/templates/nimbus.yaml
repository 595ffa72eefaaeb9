{{- define "rainband.nimbus" -}}
container:
  args: [nimbus]
  ports: [{name: nimbus, containerPort: {{ .nimbus.port }}}]
  {{- include "rainband.tcpProbes" .nimbus.port | nindent 2 }}
fromPod:
  nimbus.host: status.podIP
settings:
  nimbus.port: {{ .nimbus.port }}
  {{- with .zookeeper.url }}
  nimbus.state: {{ quote . }}
  {{- end }}
{{- end }}

{{- if and (gt (int .Values.nimbus.replicas) 1) (not .Values.zookeeper.url) }}
{{- fail "Several Nimbuses need ZooKeeper. Set zookeeper.url=zookeeper://HOST:2181/rainband, or nimbus.replicas=1" }}
{{- end }}
{{- $own := include "rainband.nimbus" .Values | fromYaml }}
{{ include "rainband.statefulSet" (dict "root" . "component" "nimbus" "values" .Values.nimbus "own" $own) }}
{{- range $number := until (int .Values.nimbus.replicas) }}
---
apiVersion: v1
kind: Service
metadata: {{- include "rainband.metadata" (list $ (printf "nimbus-%d" $number)) | nindent 2 }}
spec:
  publishNotReadyAddresses: true
  selector:
    {{- include "rainband.selector" (list $ "nimbus") | nindent 4 }}
    statefulset.kubernetes.io/pod-name: {{ include "rainband.name" $ }}-nimbus-{{ $number }}
  ports: [{name: nimbus, port: {{ $.Values.nimbus.port }}}]
{{- end }}
