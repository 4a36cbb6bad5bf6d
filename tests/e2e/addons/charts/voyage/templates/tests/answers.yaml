apiVersion: v1
kind: Pod
metadata:
  name: {{ .Release.Name }}-answers
  annotations:
    helm.sh/hook: test
    helm.sh/hook-delete-policy: before-hook-creation
spec:
  restartPolicy: Never
  containers:
    - name: ask
      image: {{ .Values.image }}
      command: [wget, -q, -O, "-", "http://{{ include "voyage.name" . }}/index.html"]
