base:
  apiVersion: v1
  kind: Service
  metadata: {name: web, namespace: default}
  spec: {selector: {app: web}, ports: [{port: 80}]}
---
row: names may begin with a digit
merge: {metadata: {name: 1web}}
causes: []
---
row: no ports
merge: {spec: {ports: []}}
causes: ["spec.ports: Required value"]
---
row: headless needs no ports
merge: {spec: {ports: [], clusterIP: None}}
causes: []
---
row: ports need names when there are several
merge: {spec: {ports: [{port: 80}, {port: 81}]}}
causes: ["spec.ports[0].name: Required value", "spec.ports[1].name: Required value"]
---
row: ports
merge: {spec: {ports: [{name: a, port: 0, targetPort: 1}, {name: a, port: 80, targetPort: "80x!"}, {name: b, port: 80, nodePort: 30000}]}}
causes:
- "spec.ports[0].port: Invalid value: 0: must be between 1 and 65535, inclusive"
- "spec.ports[1].name: Duplicate value: \"a\""
- "spec.ports[1].targetPort: Invalid value: \"80x!\": must contain only alpha-numeric characters (a-z, 0-9), and hyphens (-)"
- "spec.ports[2].nodePort: Forbidden: may not be used when `type` is 'ClusterIP'"
- "spec.ports[2]: Duplicate value: {\"port\":80,\"protocol\":\"TCP\"}"
---
row: types
merge: {spec: {type: Magic, sessionAffinity: Cookie}}
causes:
- "spec.type: Unsupported value: \"Magic\": supported values: \"ClusterIP\", \"ExternalName\", \"LoadBalancer\", \"NodePort\""
- "spec.sessionAffinity: Unsupported value: \"Cookie\": supported values: \"ClientIP\", \"None\""
---
row: external name
merge: {spec: {type: ExternalName}}
causes: ["spec.externalName: Required value"]
---
row: cluster addresses
merge: {spec: {clusterIP: 10.0.0.1, clusterIPs: [10.0.0.2, x]}}
causes:
- "spec.clusterIPs: Invalid value: [\"10.0.0.2\",\"x\"]: first value must match `clusterIP`"
- "spec.clusterIPs[1]: Invalid value: \"x\": must be a valid IP address, (e.g. 10.9.8.7 or 2001:db8::ffff)"
---
row: headless and balanced
merge: {spec: {type: NodePort, clusterIP: None}}
causes: ["spec.clusterIPs[0]: Invalid value: \"None\": may not be set to 'None' for NodePort services"]
---
row: only for load balancers
merge: {spec: {loadBalancerSourceRanges: [10.0.0.0/33], allocateLoadBalancerNodePorts: true, externalTrafficPolicy: Local}}
causes:
- "spec.externalTrafficPolicy: Invalid value: \"Local\": may only be set for externally-accessible services"
- "spec.loadBalancerSourceRanges: Forbidden: may only be used when `type` is 'LoadBalancer'"
- "spec.allocateLoadBalancerNodePorts: Forbidden: may only be used when `type` is 'LoadBalancer'"
- "spec.loadBalancerSourceRanges[0]: Invalid value: \"10.0.0.0/33\": must be a valid CIDR value, (e.g. 10.9.8.0/24 or 2001:db8::/64)"
---
row: affinity timeout
merge: {spec: {sessionAffinity: ClientIP, sessionAffinityConfig: {clientIP: {timeoutSeconds: 90000}}}}
causes: ["spec.sessionAffinityConfig.clientIP.timeoutSeconds: Invalid value: 90000: must be greater than 0 and less than 86400"]
---
row: the address stays
update: true
old_merge: {spec: {clusterIP: 10.0.0.1, clusterIPs: [10.0.0.1]}}
merge: {spec: {clusterIP: 10.0.0.2, clusterIPs: [10.0.0.2]}}
causes: ["spec.clusterIPs[0]: Invalid value: [\"10.0.0.2\"]: may not change once set"]
---
row: the address goes with the type
update: true
old_merge: {spec: {clusterIP: 10.0.0.1, clusterIPs: [10.0.0.1]}}
merge: {spec: {type: ExternalName, externalName: a.b}}
causes: []
---
base:
  apiVersion: discovery.k8s.io/v1
  kind: EndpointSlice
  metadata: {name: web-x, namespace: default}
  addressType: IPv4
  endpoints: [{addresses: [10.0.0.1]}]
  ports: [{name: http, port: 80}]
---
row: addresses
merge: {endpoints: [{addresses: []}, {addresses: ["::1", 127.0.0.1], nodeName: A}]}
causes:
- "endpoints[0].addresses: Required value: must contain at least 1 address"
- "endpoints[1].addresses[0]: Invalid value: \"::1\": must be an IPv4 address"
- "endpoints[1].addresses[1]: Invalid value: \"127.0.0.1\": may not be in the loopback range (127.0.0.0/8, ::1/128)"
- "endpoints[1].nodeName: Invalid value: \"A\": a lowercase RFC 1123 subdomain must consist of lower case alphanumeric characters, '-' or '.', and must start and end with an alphanumeric character (e.g. 'example.com', regex used for validation is '[a-z0-9]([-a-z0-9]*[a-z0-9])?(\\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*')"
---
row: the type stays
update: true
merge: {addressType: IPv6, endpoints: []}
causes: ["addressType: Invalid value: \"IPv6\": field is immutable"]
---
base:
  apiVersion: v1
  kind: Endpoints
  metadata: {name: web, namespace: default}
  subsets: [{addresses: [{ip: 10.0.0.1}], ports: [{port: 80}]}]
---
row: subsets
merge: {subsets: [{}, {addresses: [{ip: x}], ports: [{port: 0}, {name: a, port: 1}]}]}
causes:
- "subsets[0]: Required value: must specify `addresses` or `notReadyAddresses`"
- "subsets[1].addresses[0].ip: Invalid value: \"x\": must be a valid IP address, (e.g. 10.9.8.7 or 2001:db8::ffff)"
- "subsets[1].ports[0].name: Required value"
- "subsets[1].ports[0].port: Invalid value: 0: must be between 1 and 65535, inclusive"
---
base:
  apiVersion: networking.k8s.io/v1
  kind: Ingress
  metadata: {name: web, namespace: default}
  spec: {rules: [{host: a.example.com, http: {paths: [{path: /, pathType: Prefix, backend: {service: {name: web, port: {number: 80}}}}]}}]}
---
row: nothing to serve
merge: {spec: {rules: null}}
causes: ["spec: Invalid value: {}: either `defaultBackend` or `rules` must be specified"]
---
row: rules
merge: {spec: {rules: [{host: 10.0.0.1, http: {paths: [{path: x, pathType: Exact, backend: {service: {name: web, port: {}}}}, {backend: {}}]}}]}}
causes:
- "spec.rules[0].http.paths[1].pathType: Required value"
- "spec.rules[0].host: Invalid value: \"10.0.0.1\": must be a DNS name, not an IP address"
- "spec.rules[0].http.paths[0].path: Invalid value: \"x\": must be an absolute path"
- "spec.rules[0].http.paths[0].backend: Required value: port name or number is required"
- "spec.rules[0].http.paths[1].backend: Required value: resource or service backend is required"
---
base:
  apiVersion: networking.k8s.io/v1
  kind: NetworkPolicy
  metadata: {name: p, namespace: default}
  spec: {ingress: [{from: [{podSelector: {}}], ports: [{port: 80}]}]}
---
row: peers and ports
merge: {spec: {ingress: [{from: [{}, {podSelector: {}, ipBlock: {cidr: 10.0.0.0/8}}], ports: [{port: 90, endPort: 80}, {endPort: 1}]}]}}
causes:
- "spec.ingress[0].ports[0].endPort: Invalid value: 80: must be greater than or equal to `port`"
- "spec.ingress[0].ports[1].port: Required value: must be specified when `endPort` is specified"
- "spec.ingress[0].from[0]: Required value: must specify a peer"
- "spec.ingress[0].from[1]: Forbidden: may not specify both ipBlock and another peer"
