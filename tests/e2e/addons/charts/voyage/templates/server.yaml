{{- $name := include "voyage.name" . }}
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}
  labels: {{- include "logbook.labels" . | nindent 4 }}
spec:
  selector: {app: {{ $name }}}
  ports: [{name: http, port: 80, targetPort: http}]
---
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata:
  name: {{ $name }}
  labels: {{- include "logbook.labels" . | nindent 4 }}
spec:
  rules:
    - host: {{ tpl .Values.host . }}
      http:
        paths:
          - path: /
            pathType: Prefix
            backend: {service: {name: {{ $name }}, port: {name: http}}}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
  labels: {{- include "logbook.labels" . | nindent 4 }}
spec:
  serviceName: {{ $name }}
  replicas: {{ .Values.replicas }}
  selector: {matchLabels: {app: {{ $name }}}}
  template:
    metadata:
      labels: {app: {{ $name }}}
      annotations:
        checksum/settings: {{ .Values.greeting | sha256sum }}
    spec:
      terminationGracePeriodSeconds: 0
      containers:
        - name: web
          image: {{ .Values.image }}
          command: [httpd, -f, -p, {{ .Values.global.port | quote }}, -h, /site]
          ports: [{name: http, containerPort: {{ .Values.global.port }}}]
          readinessProbe: {httpGet: {path: /index.html, port: http}, periodSeconds: 1}
          env:
            - name: PASSWORD
              valueFrom: {secretKeyRef: {name: {{ $name }}, key: password}}
          volumeMounts: [{name: site, mountPath: /site}, {name: hold, mountPath: /hold}]
      volumes: [{name: site, configMap: {name: {{ $name }}}}]
  volumeClaimTemplates:
    - metadata: {name: hold}
      spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Mi}}}
---
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ $name }}-cast-off
  labels: {{- include "logbook.labels" . | nindent 4 }}
spec:
  template:
    spec:
      restartPolicy: Never
      containers: [{name: cast-off, image: {{ .Values.image }}, command: ["true"]}]
