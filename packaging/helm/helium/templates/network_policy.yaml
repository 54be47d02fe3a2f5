{{- if .Values.networkPolicy }}
# Only the proxy's port is open to pods that are not nodes of this cluster. Prometheus also gets the API's port.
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
    {{- if .Values.monitoring.enabled }}
    - from:
        - namespaceSelector:
            matchLabels:
              kubernetes.io/metadata.name: {{ .Values.monitoring.namespace | default .Release.Namespace | quote }}
      ports:
        - port: 7480
    {{- end }}
{{- end }}
