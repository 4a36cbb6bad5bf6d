# The same workload, scaled beyond the capacity of the cluster.
apiVersion: apps/v1
kind: Deployment
metadata: {name: api}
spec:
  replicas: 70
  selector: {matchLabels: {app: api}}
  template:
    metadata: {labels: {app: api}}
    spec:
      containers:
      - {name: api, image: api, resources: {requests: {cpu: "3", memory: 8Gi}}}
