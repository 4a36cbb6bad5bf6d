{{- /* Two Jobs for each event, in an order that only their weights give; each writes a line to the journal. */}}
{{- range $event := list "pre-install" "post-install" "pre-upgrade" "post-upgrade" "pre-rollback" "post-rollback" "pre-delete" "post-delete" }}
{{- range $place, $weight := dict "first" -5 "second" 10 }}
---
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ $.Release.Name }}-{{ $event }}-{{ $place }}
  annotations:
    helm.sh/hook: {{ $event }}
    helm.sh/hook-weight: {{ $weight | quote }}
    # What came first stays until the next time, what came second goes when it has done its work.
    helm.sh/hook-delete-policy: {{ eq $place "first" | ternary "before-hook-creation" "hook-succeeded,hook-failed" }}
spec:
  backoffLimit: 0
  template:
    spec:
      restartPolicy: Never
      terminationGracePeriodSeconds: 0
      containers:
        - name: hook
          image: {{ $.Values.image }}
          command: [sh, -c, 'echo {{ $event }} {{ $place }} >> /journal/{{ $.Release.Name }}; {{ ne $event $.Values.sinks }}']
          volumeMounts: [{name: journal, mountPath: /journal}]
      volumes: [{name: journal, hostPath: {path: {{ $.Values.journal }}, type: DirectoryOrCreate}}]
{{- end }}
{{- end }}
