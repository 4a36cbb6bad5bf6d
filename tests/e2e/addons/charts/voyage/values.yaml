image: local/busybox:1
replicas: 1
greeting: ahoy
host: "{{ .Release.Name }}.example.com"
# A directory of the node in which every hook writes a line.
journal: ""
# The hook that is to fail, such as pre-upgrade.
sinks: ""
sailors:
  enabled: true
  count: 3
stowaways:
  enabled: false
global:
  port: 8080
