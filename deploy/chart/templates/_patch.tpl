{{/*
Merges a patch into a map, in place. Takes a list: the map, and the patch.
Maps are merged, and null deletes a field. Lists of items with a name or a mountPath are merged by that, and all
other lists are replaced.
*/}}
{{- define "rainband.patch" -}}
{{- $target := first . -}}
{{- range $field, $new := last . -}}
  {{- $old := get $target $field -}}
  {{- if kindIs "invalid" $new -}}
    {{- $_ := unset $target $field -}}
  {{- else if and (kindIs "map" $old) (kindIs "map" $new) -}}
    {{- include "rainband.patch" (list $old $new) -}}
  {{- else if and (kindIs "slice" $old) (kindIs "slice" $new) $old $new (kindIs "map" (first $old)) (hasKey (first $old) "name") -}}
    {{- $key := hasKey (first $old) "mountPath" | ternary "mountPath" "name" -}}
    {{- range $item := $new -}}
      {{- if not (get $item $key) }}{{ fail (printf "podPatch: each item of %s needs a %s" $field $key) }}{{ end -}}
      {{- $isNew := true -}}
      {{- range $existing := $old -}}
        {{- if eq (get $existing $key) (get $item $key) -}}
          {{- include "rainband.patch" (list $existing $item) -}}
          {{- $isNew = false -}}
        {{- end -}}
      {{- end -}}
      {{- if $isNew }}{{ $old = append $old $item }}{{ end -}}
    {{- end -}}
    {{- $_ := set $target $field $old -}}
  {{- else -}}
    {{- $_ := set $target $field $new -}}
  {{- end -}}
{{- end -}}
{{- end }}
