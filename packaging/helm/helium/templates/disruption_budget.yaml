# One budget covers all pools, because the safekeepers of a branch can be in different pools.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ .Release.Name }}
  labels:
    {{- include "helium.labels" . | nindent 4 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      {{- include "helium.selector" . | nindent 6 }}
