# Clients connect here. The proxy's port serves PostgreSQL, SQL over HTTP, the console and the API.
apiVersion: v1
kind: Service
metadata:
  name: {{ .Release.Name }}
  labels:
    {{- include "helium.labels" . | nindent 4 }}
  annotations:
    {{- toYaml .Values.service.annotations | nindent 4 }}
spec:
  type: {{ .Values.service.type }}
  {{- if ne .Values.service.type "ClusterIP" }}
  externalTrafficPolicy: Local  # The proxy needs the client's address, for allowed_ips and its rate limits.
  {{- end }}
  selector:
    {{- include "helium.selector" . | nindent 4 }}
    helium/role-proxy: "true"
  ports:
    - {name: proxy, port: {{ .Values.service.port }}, targetPort: proxy}
---
# Gives each pod a DNS name. Nodes must reach each other before they are ready.
apiVersion: v1
kind: Service
metadata:
  name: {{ .Release.Name }}-nodes
  labels:
    {{- include "helium.labels" . | nindent 4 }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector:
    {{- include "helium.selector" . | nindent 4 }}
---
# A new pod joins through any control node that is ready.
apiVersion: v1
kind: Service
metadata:
  name: {{ .Release.Name }}-join
  labels:
    {{- include "helium.labels" . | nindent 4 }}
spec:
  selector:
    {{- include "helium.selector" . | nindent 4 }}
    helium/role-control: "true"
  ports:
    - {name: management, port: 7481}
