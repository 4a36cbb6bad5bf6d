{{- define "voyage.name" -}}
{{ printf "%s-%s" .Release.Name .Chart.Name | trunc 40 | trimSuffix "-" }}
{{- end }}

{{/* The password of the release before, so that an upgrade keeps it. */}}
{{- define "voyage.password" -}}
{{- $old := lookup "v1" "Secret" .Release.Namespace (include "voyage.name" .) -}}
{{- if $old }}{{ $old.data.password | b64dec }}{{ else }}{{ randAlphaNum 16 }}{{ end }}
{{- end }}
