# Helm values for kube-prometheus-stack. The chart expects the scheduler, the controller manager and
# kube-proxy to be pods with their own ports. In skiff they share the server's or the node's
# endpoint, so these values scrape that endpoint under each job name and keep the matching series.
kubeEtcd:
  enabled: false
kubeScheduler: &no-pods
  service: {enabled: false}
  serviceMonitor: {enabled: false}
kubeControllerManager: *no-pods
kubeProxy: *no-pods

prometheus:
  additionalServiceMonitors:
  - name: skiff-servers
    namespaceSelector: {matchNames: [default]}
    selector:
      matchLabels: {component: apiserver, provider: kubernetes}
    endpoints:
    - &server
      port: https
      scheme: https
      bearerTokenFile: /var/run/secrets/kubernetes.io/serviceaccount/token
      tlsConfig:
        caFile: /var/run/secrets/kubernetes.io/serviceaccount/ca.crt
        serverName: kubernetes
      relabelings: [{targetLabel: job, replacement: kube-scheduler}]
      metricRelabelings: [{action: keep, sourceLabels: [__name__], regex: "(scheduler|process)_.*"}]
    - <<: *server
      relabelings: [{targetLabel: job, replacement: kube-controller-manager}]
      metricRelabelings: [{action: keep, sourceLabels: [__name__], regex: "(workqueue|process)_.*"}]
  - name: skiff-proxy
    namespaceSelector: {matchNames: [kube-system]}
    selector:
      matchLabels: {k8s-app: kubelet}
    endpoints:
    - <<: *server
      port: https-metrics
      tlsConfig:
        caFile: /var/run/secrets/kubernetes.io/serviceaccount/ca.crt
      relabelings: [{targetLabel: job, replacement: kube-proxy}]
      metricRelabelings: [{action: keep, sourceLabels: [__name__], regex: "(kubeproxy|rest_client|process)_.*"}]
