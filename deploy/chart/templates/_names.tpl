{{/* What all names begin with. A StatefulSet's name has 52 characters at most. */}}
{{- define "rainband.name" -}}
{{- $name := .Release.Name | replace "." "-" -}}
{{- if gt (len $name) 30 }}{{ trunc 23 $name }}-{{ sha256sum $name | trunc 6 }}{{ else }}{{ $name }}{{ end -}}
{{- end }}

{{/* These two take a list: the root, and the name of a component. */}}
{{- define "rainband.selector" -}}
app.kubernetes.io/name: rainband
app.kubernetes.io/instance: {{ (first .).Release.Name | quote }}
app.kubernetes.io/component: {{ last . }}
{{- end }}

{{- define "rainband.metadata" -}}
name: {{ include "rainband.name" (first .) }}-{{ last . }}
namespace: {{ (first .).Release.Namespace | quote }}
labels:
  {{- include "rainband.selector" . | nindent 2 }}
  app.kubernetes.io/version: {{ (first .).Chart.AppVersion | quote }}
  app.kubernetes.io/managed-by: {{ (first .).Release.Service }}
{{- end }}

{{- define "rainband.tokens" -}}
{{ .Values.ui.existingSecret | default (printf "%s-tokens" (include "rainband.name" .)) }}
{{- end }}

{{/* The address of each DRPC server, for the workers. */}}
{{- define "rainband.drpcServers" -}}
{{- $drpc := printf "%s-drpc" (include "rainband.name" .) -}}
{{- $servers := list -}}
{{- range until (int .Values.drpc.replicas) }}{{ $servers = append $servers (printf "%s-%d.%s.%s.svc:%d" $drpc . $drpc $.Release.Namespace (int $.Values.drpc.port)) }}{{ end -}}
{{ join "," $servers }}
{{- end }}

{{/* The port at which people reach the page: that of the proxy, if there is one. */}}
{{- define "rainband.frontPort" -}}
{{ with .Values.ui.proxy }}{{ (first .ports).containerPort }}{{ else }}{{ .Values.ui.port }}{{ end }}
{{- end }}

{{/*
Each Nimbus has two names. The address of its own Service survives a restart, so nobody waits for cached DNS.
The headless name also works without a service proxy.
*/}}
{{- define "rainband.seeds" -}}
{{- $nimbus := printf "%s-nimbus" (include "rainband.name" .) -}}
{{- $suffix := printf "%s.svc:%d" .Release.Namespace (int .Values.nimbus.port) -}}
{{- $seeds := list -}}
{{- range until (int .Values.nimbus.replicas) }}{{ $seeds = append $seeds (printf "%s-%d.%s.%s" $nimbus . $nimbus $suffix) }}{{ end -}}
{{- range until (int .Values.nimbus.replicas) }}{{ $seeds = append $seeds (printf "%s-%d.%s" $nimbus . $suffix) }}{{ end -}}
{{ join "," $seeds }}
{{- end }}
