{{- if not .Values.joinTokensSecret }}
{{- $name := include "helium.joinTokensSecret" . }}
{{- $existing := (lookup "v1" "Secret" .Release.Namespace $name).data | default dict }}
apiVersion: v1
kind: Secret
metadata:
  name: {{ $name }}
  labels:
    {{- include "helium.labels" . | nindent 4 }}
  annotations:
    helm.sh/resource-policy: keep  # The cluster accepts these tokens for as long as its volumes exist.
data:
  {{- range $pool, $_ := .Values.pools }}
  {{ $pool }}: {{ get $existing $pool | default (print "helium_join_" (randAlphaNum 43) | b64enc) }}
  {{- end }}
{{- end }}
