# Plans for Rancher's system-upgrade-controller; see docs/guides/upgrading.md. In both, set `image` to your copy of skiff's
# image, without a tag. `version` is the tag. Pods keep running, so the nodes are neither cordoned nor drained.
apiVersion: upgrade.cattle.io/v1
kind: Plan
metadata:
  name: skiff-servers
  namespace: system-upgrade
spec:
  version: 0.3.0
  concurrency: 1  # the other servers keep the quorum
  nodeSelector:
    matchExpressions:
    - {key: node-role.kubernetes.io/control-plane, operator: Exists}
  tolerations:
  - operator: Exists
  serviceAccountName: system-upgrade
  upgrade:
    image: localhost/skiff
    args: [install, --host-root, /host]
---
apiVersion: upgrade.cattle.io/v1
kind: Plan
metadata:
  name: skiff-agents
  namespace: system-upgrade
spec:
  version: 0.3.0
  concurrency: 5
  nodeSelector:
    matchExpressions:
    - {key: node-role.kubernetes.io/control-plane, operator: DoesNotExist}
  tolerations:
  - operator: Exists
  serviceAccountName: system-upgrade
  upgrade:
    image: localhost/skiff
    args: [install, --host-root, /host]
