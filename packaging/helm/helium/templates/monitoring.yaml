{{- if .Values.monitoring.enabled }}
# Prometheus reads the metrics of all nodes through any control pod.
apiVersion: v1
kind: Service
metadata:
  name: {{ .Release.Name }}-metrics
  labels:
    {{- include "helium.labels" . | nindent 4 }}
spec:
  selector:
    {{- include "helium.selector" . | nindent 4 }}
    helium/role-control: "true"
  ports:
    - {name: api, port: 7480}
{{- $scrape := .Values.monitoring.scrapeConfig }}
{{- if $scrape.secret }}
---
apiVersion: monitoring.coreos.com/v1alpha1
kind: ScrapeConfig
metadata:
  name: {{ .Release.Name }}
  labels:
    {{- include "helium.labels" . | nindent 4 }}
    {{- with $scrape.labels }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
spec:
  scheme: HTTPS
  authorization: &key
    type: Bearer
    credentials: {name: {{ $scrape.secret | quote }}, key: key}
  tlsConfig: &tls
    ca:
      secret: {name: {{ $scrape.secret | quote }}, key: ca.crt}
    serverName: {{ $scrape.serverName | quote }}
  relabelings:
    - {action: replace, targetLabel: job, replacement: helium}
  httpSDConfigs:
    - url: https://{{ .Release.Name }}-metrics.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}:7480/metrics/targets
      refreshInterval: 15s
      authorization: *key
      tlsConfig: *tls
{{- end }}
{{- end }}
