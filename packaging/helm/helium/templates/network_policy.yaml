{{- if .Values.networkPolicy }}
# Only the proxy's port is open to pods that are not nodes of this cluster.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ .Release.Name }}
  labels:
    {{- include "helium.labels" . | nindent 4 }}
spec:
  podSelector:
    matchLabels:
      {{- include "helium.selector" . | nindent 6 }}
  policyTypes: [Ingress]
  ingress:
    - from:
        - podSelector:
            matchLabels:
              {{- include "helium.selector" . | nindent 14 }}
    - ports:
        - port: proxy
{{- end }}
