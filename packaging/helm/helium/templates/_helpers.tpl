{{/* The labels that select all pods of the release. */}}
{{- define "helium.selector" -}}
app.kubernetes.io/name: helium
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end }}

{{- define "helium.labels" -}}
{{ include "helium.selector" . }}
app.kubernetes.io/managed-by: {{ .Release.Service }}
{{- end }}

{{- define "helium.joinTokensSecret" -}}
{{ .Values.joinTokensSecret | default (printf "%s-join-tokens" .Release.Name) }}
{{- end }}

{{/* The roles of all pools, as POOL=ROLES separated by spaces. */}}
{{- define "helium.poolRoles" -}}
{{- $entries := list }}
{{- range $name, $pool := .Values.pools }}
{{- $entries = append $entries (printf "%s=%s" $name (join "," $pool.roles)) }}
{{- end }}
{{- join " " $entries }}
{{- end }}

{{/* Stops with an error for values that the schema cannot check. */}}
{{- define "helium.checkValues" -}}
{{- if not (and .Values.objectStore.url .Values.objectStore.endpoint) }}
{{- fail "Helium needs a bucket. Set objectStore.url to s3://BUCKET/PREFIX, and objectStore.endpoint to the URL of the S3 server." }}
{{- end }}
{{- if ne (len .Values.pools.main.roles) 5 }}
{{- fail "The pool 'main' must have all five roles, because its first pod creates the cluster. Add other pools for pods with fewer roles." }}
{{- end }}
{{- if not (has (int .Values.pools.main.replicas) (list 1 3 5)) }}
{{- fail "Set pools.main.replicas to 1, 3 or 5, because the control plane needs a majority of these pods. Add other pools for more capacity." }}
{{- end }}
{{- range $name, $pool := omit .Values.pools "main" }}
{{- if has "control" $pool.roles }}
{{- fail (printf "Only the pool 'main' may have the role control. Remove that role from the pool '%s'." $name) }}
{{- end }}
{{- end }}
{{- end }}
