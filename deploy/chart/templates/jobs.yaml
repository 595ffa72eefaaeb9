{{/* A Job that Helm runs after each install, upgrade and rollback. Takes what rainband.pod takes, and a `weight`. */}}
{{- define "rainband.hook" -}}
{{- $_ := set .own "volumes" (append (.own.volumes | default list) (dict "name" "state" "emptyDir" dict)) -}}
{{- $pod := include "rainband.pod" . | fromYaml -}}
{{- $_ = set $pod.spec "restartPolicy" "Never" -}}
apiVersion: batch/v1
kind: Job
metadata:
  {{- include "rainband.metadata" (list .root .component) | nindent 2 }}
  annotations:
    helm.sh/hook: post-install,post-upgrade,post-rollback
    helm.sh/hook-weight: {{ quote .weight }}
    helm.sh/hook-delete-policy: before-hook-creation
    helm.sh/hook-output-log-policy: hook-failed
spec:
  # A second attempt would deploy a version again that --verify has rolled back.
  backoffLimit: 0
  ttlSecondsAfterFinished: 86400
  template: {{- toYaml $pod | nindent 4 }}
{{- end }}

{{/* The jobs, without those that were removed with --set jobs.NAME=null. */}}
{{- define "rainband.jobs" -}}
{{- $jobs := dict -}}
{{- range $name, $job := .Values.jobs }}{{ with $job }}{{ $_ := set $jobs $name . }}{{ end }}{{ end -}}
{{ toJson $jobs }}
{{- end }}

{{/* The arguments of `rainband submit`. Takes a list: the job's name, and its values. */}}
{{- define "rainband.submit" -}}
{{- $job := last . -}}
{{- $args := list "submit" $job.target "--replace" "--if-changed" (print "--name=" ($job.name | default (first .))) -}}
{{- /* The code may read these variables while it builds the topology. */ -}}
{{- with $job.env }}{{ $args = append $args (print "--revision=" (toJson . | sha256sum)) }}{{ end -}}
{{- range $job.requirements }}{{ $args = append $args (print "--requirements=" .) }}{{ end -}}
{{- range $key, $value := $job.config -}}
{{- $args = concat $args (list "-c" (print $key "=" (kindIs "string" $value | ternary $value (toJson $value)))) -}}
{{- end -}}
{{- with $job.stateChanges -}}
{{- $args = append $args (print "--once=" (toJson .version | trimAll "\"")) -}}
{{- range .drop }}{{ $args = append $args (print "--drop-state=" .) }}{{ end -}}
{{- range $old, $new := .rename }}{{ $args = append $args (print "--rename-state=" $old "=" $new) }}{{ end -}}
{{- range .keep }}{{ $args = append $args (print "--keep-state=" .) }}{{ end -}}
{{- if .skipUnloadable }}{{ $args = append $args "--skip-unloadable" }}{{ end -}}
{{- end -}}
{{- range $job.options -}}
{{- if regexMatch "^--(drop-state|rename-state|keep-state|skip-unloadable|once)" . -}}
{{- fail (printf "jobs.%s.options: %s would apply to every later deploy. Use stateChanges" (first $) .) -}}
{{- end -}}
{{- end -}}
{{- $args = concat $args ($job.options | default list) (list "--") -}}
{{- range $job.args }}{{ $args = append $args (kindIs "string" . | ternary . (toJson .)) }}{{ end -}}
{{ toJson $args }}
{{- end }}

{{- $jobs := include "rainband.jobs" . | fromJson }}
{{- if $jobs }}
{{- $prefix := include "rainband.name" . }}
{{- $supervisors := dict }}
{{- range $component, $pool := include "rainband.pools" . | fromYaml }}
{{- $revision := include "rainband.revision" (set $pool "root" $) }}
{{- range until (int $pool.values.replicas) }}{{ $_ := set $supervisors (printf "%s-%s-%d" $prefix $component .) $revision }}{{ end }}
{{- end }}
{{- $nimbus := dict "root" . "component" "nimbus" "values" .Values.nimbus "own" (include "rainband.nimbus" .Values | fromYaml) }}
{{- $names := list }}
{{- range $name, $job := $jobs }}{{ $names = append $names ($job.name | default $name) }}{{ end }}
{{- if ne (len $names) (len (uniq $names)) }}{{ fail "jobs: two jobs have the same name, so each would replace the other" }}{{ end }}
{{- $expected := dict "nimbus" (include "rainband.revision" $nimbus) "supervisors" $supervisors "prefix" (print $prefix "-supervisor-") "jobs" $names }}
{{- $container := dict "command" (list "python" "-c" (.Files.Get "files/await_rollout.py")) "args" (list (toJson $expected)) }}
{{- $small := dict "resources" (dict "requests" (dict "cpu" "50m" "memory" "128Mi")) }}
{{- $defaults := merge (deepCopy (.Values.jobDefaults | default dict)) $small }}
{{ include "rainband.hook" (dict "root" . "component" "rollout" "weight" 0 "values" (omit $defaults "image") "own" (dict "name" "rollout" "container" $container)) }}

{{- range $name, $job := $jobs }}
{{- $component := printf "submit-%s" $name }}
{{- $values := mergeOverwrite (omit (deepCopy $defaults) "podPatch") (omit (deepCopy $job) "config") }}
{{- $container := dict "args" (include "rainband.submit" (list $name (merge (pick $job "config") $values)) | fromJsonArray) }}
{{- $own := dict "container" $container "inheritedPatch" $defaults.podPatch }}
{{- if $job.files }}
{{- $data := dict }}
{{- $items := list }}
{{- range $path, $text := $job.files }}
{{- $_ := set $data (sha256sum $path | trunc 16) $text }}
{{- $items = append $items (dict "key" (sha256sum $path | trunc 16) "path" $path) }}
{{- end }}
{{- $_ := set $own "volumes" (list (dict "name" "job" "configMap" (dict "name" (printf "%s-%s" $prefix $component) "items" $items))) }}
{{- $_ = set $own "volumeMounts" (list (dict "name" "job" "mountPath" "/job" "readOnly" true)) }}
{{- $_ = set $container "workingDir" "/job" }}
---
apiVersion: v1
kind: ConfigMap
metadata: {{- include "rainband.metadata" (list $ $component) | nindent 2 }}
data: {{ toJson $data }}
{{- end }}
{{- with $job.workingDir }}{{ $_ := set $container "workingDir" . }}{{ end }}
---
{{ include "rainband.hook" (dict "root" $ "component" $component "weight" 1 "values" $values "own" $own) }}
{{- end }}
{{- end }}
