{{- /* Fails if the rendered chart of Cilium would change a setting in .Values.keep, or run another release. It names no value, which may be a secret. */}}
{{- $new := (fromYaml .Values.config).data }}
{{- $agent := first (fromYaml .Values.agent).spec.template.spec.containers }}
{{- $_ := set $new "image" $agent.image }}
{{- range $agent.env }}{{ $_ := set $new .name .value }}{{ end }}
{{- $minor := regexFind `:v[0-9]+\.[0-9]+\.` $agent.image | trimPrefix ":" }}
{{- if not (or .Values.exact (hasPrefix $minor .Values.version)) }}
{{- fail (printf "nothing was changed, because the values keep the image at %sx; set image.tag and image.digest in spec.cni.cilium.values" $minor) }}
{{- end }}
{{- $changed := list }}
{{- range concat (keys .Values.keep) (ternary (keys $new) list .Values.exact) | uniq | sortAlpha }}
{{- if ne (get $.Values.keep .) (get $new . | default "" | toString) }}{{ $changed = append $changed . }}{{ end }}
{{- end }}
{{- if $changed }}
{{- fail (printf "nothing was changed, because these settings must stay as they run; correct spec.cni.cilium.values for %s" (join ", " $changed)) }}
{{- end }}
