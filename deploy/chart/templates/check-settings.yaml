{{- /* Renders nothing. A daemon would refuse these mistakes too, but only after its pod has restarted. */}}
{{- $rules := .Files.Get "files/settings.json" | fromJson }}
{{- $configs := dict "config" .Values.config }}
{{- range $role := list "nimbus" "supervisor" "ui" "drpc" }}{{ $_ := set $configs (print $role ".config") (get $.Values $role).config }}{{ end }}
{{- range $group := list "pools" "jobs" }}
{{- range $name, $values := get $.Values $group | default dict }}{{ with $values }}{{ $_ := set $configs (printf "%s.%s.config" $group $name) .config }}{{ end }}{{ end }}
{{- end }}
{{- range $where, $config := $configs }}
{{- range $key, $value := $config }}
{{- if not (regexMatch "^app(\\.|$)" $key) }}
{{- $rule := get $rules (print "RAINBAND_" (upper $key | replace "." "_")) }}
{{- if not $rule }}{{ fail (printf "%s: rainband has no setting %q. `rainband config` lists them" $where $key) }}{{ end }}
{{- $text := kindIs "string" $value | ternary $value (toJson $value) | trim }}
{{- if not (and $rule.optional (has (lower $text) (list "" "none" "null"))) }}
{{- $isLow := and (hasKey $rule "low") (lt (float64 $text) (float64 $rule.low)) }}
{{- $isHigh := and (hasKey $rule "high") (gt (float64 $text) (float64 $rule.high)) }}
{{- if or (not (regexMatch $rule.pattern $text)) $isLow $isHigh }}
{{- fail (printf "%s: %s must be %s, not %q" $where $key $rule.allowed $text) }}
{{- end }}
{{- end }}
{{- end }}
{{- end }}
{{- end }}
