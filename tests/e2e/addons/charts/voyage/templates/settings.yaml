{{- $nodes := (lookup "v1" "Node" "" "").items | default list }}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "voyage.name" . }}
  labels: {{- include "logbook.labels" . | nindent 4 }}
data:
  greeting: {{ .Values.greeting | quote }}
  crew: {{ .Values.sailors.count | quote }}
  rations: {{ required "crew exports its rations" .Values.rations.water | quote }}
  nodes: {{ len $nodes | quote }}
  ships: {{ .Capabilities.APIVersions.Has "voyage.example.com/v1/Ship" | quote }}
  server: {{ .Capabilities.KubeVersion.Version }}
  index.html: |- {{- tpl (.Files.Get "files/page.html") . | nindent 4 }}
---
apiVersion: v1
kind: Secret
metadata:
  name: {{ include "voyage.name" . }}
  labels: {{- include "logbook.labels" . | nindent 4 }}
stringData:
  password: {{ include "voyage.password" . }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ .Release.Name }}-treasure
  annotations:
    helm.sh/resource-policy: keep
data: {gold: "7"}
---
apiVersion: voyage.example.com/v1
kind: Ship
metadata:
  name: {{ .Release.Name }}
  labels: {{- include "logbook.labels" . | nindent 4 }}
spec:
  masts: {{ .Values.replicas }}
  cabins:
    - {name: captain, beds: 1}
    {{- if gt (int .Values.replicas) 1 }}
    - {name: mate, beds: 2}
    {{- end }}
