{{/*
A Secret that is made once. Takes a list: the root, its name, and its first data.
It outlives an uninstall, as the volumes do: the credentials for ZooKeeper are derived from the key.
*/}}
{{- define "rainband.lastingSecret" -}}
{{- $root := first . -}}
{{- $found := lookup "v1" "Secret" $root.Release.Namespace (printf "%s-%s" (include "rainband.name" $root) (index . 1)) -}}
apiVersion: v1
kind: Secret
metadata:
  {{- include "rainband.metadata" (initial .) | nindent 2 }}
  annotations: {helm.sh/resource-policy: keep}
data: {{- $found.data | default (last .) | toYaml | nindent 2 }}
{{- end }}

{{- if not .Values.keys.existingSecret }}
{{- /* Any 40 letters and digits are a secret CURVE key in Z85. */}}
{{ include "rainband.lastingSecret" (list . "key" (dict "cluster.key" (printf "secret %s\n" (randAlphaNum 40) | b64enc))) }}
{{- end }}

{{- if and (or .Values.ui.enabled .Values.drpc.enabled) (not .Values.ui.existingSecret) }}
{{- $data := dict }}
{{- $hashes := list }}
{{- range $role := list "read" "operate" "call" }}
{{- $token := randAlphaNum 43 }}
{{- $_ := set $data $role (b64enc $token) }}
{{- $hashes = append $hashes (dict "name" $role "role" $role "sha256" (sha256sum $token)) }}
{{- end }}
---
{{ include "rainband.lastingSecret" (list . "tokens" (set $data "tokens.json" (toJson $hashes | b64enc))) }}
{{- end }}
