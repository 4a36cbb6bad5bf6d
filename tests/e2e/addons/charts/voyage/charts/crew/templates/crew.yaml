apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ .Release.Name }}-{{ .Chart.Name }}
data:
  count: {{ .Values.count | quote }}
  port: {{ .Values.global.port | quote }}
