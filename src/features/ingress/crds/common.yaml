# The built-in CRDs of the Gateway API, which are installed if the cluster has none. Written from its reference
# (gateway-api.sigs.k8s.io/reference/spec), standard channel. The descriptions are the text of `kubectl explain`, and
# say what skiff does.
#
# This file and the others of this folder, in the order of module.cmake, are one YAML list. Each of them adds a CRD to
# it, and may use the anchors of the files before it. The items of this file only define anchors.
- &crd {apiVersion: apiextensions.k8s.io/v1, kind: CustomResourceDefinition}
- &annotations
  api-approved.kubernetes.io: https://github.com/kubernetes-sigs/gateway-api
  gateway.networking.k8s.io/bundle-version: v1.6.1
  gateway.networking.k8s.io/channel: standard
- &namespaced {group: gateway.networking.k8s.io, scope: Namespaced}
- &v1 {name: v1, served: true, storage: true, subresources: {status: {}}}
- &objectFields {apiVersion: {type: string}, kind: {type: string}, metadata: {type: object}}
- &ageColumn {name: Age, type: date, jsonPath: .metadata.creationTimestamp}
- &acceptedColumn {name: Accepted, type: string, jsonPath: '.status.conditions[?(@.type=="Accepted")].status'}
- &programmedColumn {name: Programmed, type: string, jsonPath: '.status.conditions[?(@.type=="Programmed")].status'}

- &list {type: array, x-kubernetes-list-type: atomic}
- &set {type: array, x-kubernetes-list-type: set}
- &listByName {type: array, x-kubernetes-list-type: map, x-kubernetes-list-map-keys: [name]}
- &int32 {type: integer, format: int32}
- &port {<<: *int32, minimum: 1, maximum: 65535}
- &text253 {type: string, minLength: 1, maxLength: 253}
- &subdomain {<<: *text253, pattern: '^[a-z0-9]([-a-z0-9]*[a-z0-9])?(\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*$'}
- &hostname {<<: *text253, pattern: '^(\*\.)?[a-z0-9]([-a-z0-9]*[a-z0-9])?(\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*$'}
- &controllerName
  <<: *text253
  pattern: ^[a-z0-9]([-a-z0-9]*[a-z0-9])?(\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*\/[A-Za-z0-9\/\-._~%!$&'()*+,;=:]+$
- &options {type: object, maxProperties: 16, additionalProperties: {type: string, minLength: 0, maxLength: 4096}}

- &group
  description: API group of the referenced object; empty for the core group.
  type: string
  maxLength: 253
  pattern: ^$|^[a-z0-9]([-a-z0-9]*[a-z0-9])?(\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*$
- &gatewayGroup
  {<<: *group, default: gateway.networking.k8s.io, description: The API group. Defaults to gateway.networking.k8s.io.}
- &kind
  description: Kind of the referenced object.
  type: string
  minLength: 1
  maxLength: 63
  pattern: ^[a-zA-Z]([-a-zA-Z0-9]*[a-zA-Z0-9])?$
- &name {<<: *text253, description: Name of the referenced object.}
- &namespace
  description: Namespace of the referenced object. Defaults to this object's; any other needs a ReferenceGrant.
  type: string
  minLength: 1
  maxLength: 63
  pattern: ^[a-z0-9]([-a-z0-9]*[a-z0-9])?$
- &localRef
  type: object
  required: [group, kind, name]
  properties: &localRefFields {group: *group, kind: *kind, name: *name}
- &objectRef {<<: *localRef, properties: {<<: *localRefFields, namespace: *namespace}}
- &secretRef
  type: object
  required: [name]
  properties:
    group: {<<: *group, default: ''}
    kind: {<<: *kind, default: Secret, description: 'Defaults to Secret, the only kind that skiff supports.'}
    name: *name
    namespace: *namespace
- &gatewayRefFields
  group: *gatewayGroup
  kind: {<<: *kind, default: Gateway, description: Kind of the parent. Defaults to Gateway.}
  name: *name
  namespace: {<<: *namespace, description: Namespace of the parent. Defaults to this object's.}
- &parentRef
  type: object
  required: [name]
  properties:
    <<: *gatewayRefFields
    port: {<<: *port, description: Selects only listeners on this port. Defaults to any port.}
    sectionName: {<<: *subdomain, description: Selects only the listener of this name. Defaults to all listeners.}
- &parentRefs
  <<: *list
  description: Gateways and ListenerSets to attach to. A listener's allowedRoutes must allow the route.
  maxItems: 32
  items: *parentRef
  x-kubernetes-validations:
  - message: references to the same parent must each have a different sectionName
    rule: >-
      self.all(a, self.exists_one(b, a.name == b.name && a.kind == b.kind && a.group == b.group &&
      (has(a.__namespace__) ? has(b.__namespace__) && a.__namespace__ == b.__namespace__ : !has(b.__namespace__)) &&
      (!has(a.sectionName) || !has(b.sectionName) || a.sectionName == b.sectionName)))
- &backendRef
  type: object
  required: [name]
  properties: &backendRefFields
    group: {<<: *group, default: ''}
    kind:
      <<: *kind
      default: Service
      description: Defaults to Service. skiff supports no other kind, and no Service of type ExternalName.
    name: *name
    namespace: *namespace
    port: {<<: *port, description: Port of the Service (not its targetPort). Needed for a Service.}
  x-kubernetes-validations:
  - {message: a reference to a Service needs a port, rule: "has(self.port) || self.kind != 'Service' || self.group != ''"}
- &weightedBackendFields
  <<: *backendRefFields
  weight:
    <<: *int32
    description: Share of the traffic, relative to the sum of the rule's weights. Defaults to 1; 0 sends none.
    default: 1
    minimum: 0
    maximum: 1000000
- &backendRefs
  <<: *list
  description: Services that share the traffic by weight. The share of an invalid one fails.
  maxItems: 16
- &ruleName {<<: *subdomain, description: Optional name of the rule. It does not affect routing.}
- &routeHostnames
  <<: *list
  description: >-
    Hosts to serve, if the listener serves them too; a leading "*." matches subdomains of any depth. Defaults to the
    listener's hosts.
  maxItems: 16
  items: *hostname

- &conditions
  description: Results of the controller's checks, one for each type.
  type: array
  maxItems: 8
  x-kubernetes-list-type: map
  x-kubernetes-list-map-keys: [type]
  items:
    type: object
    required: [lastTransitionTime, message, reason, status, type]
    properties:
      lastTransitionTime: {description: 'When the status last changed, in RFC 3339 format.', type: string, format: date-time}
      message: {description: 'Cause of the status as text, for people.', type: string, maxLength: 32768}
      observedGeneration:
        {description: The metadata.generation of the object that was checked., type: integer, format: int64, minimum: 0}
      reason:
        description: Cause of the status as one CamelCase word, for programs.
        type: string
        minLength: 1
        maxLength: 1024
        pattern: ^[A-Za-z]([A-Za-z0-9_,:]*[A-Za-z0-9_])?$
      status: {description: 'Whether the condition holds (True, False or Unknown).', type: string, enum: ['True', 'False', Unknown]}
      type:
        description: What was checked, such as Accepted, Programmed or ResolvedRefs.
        type: string
        maxLength: 316
        pattern: ^([a-z0-9]([-a-z0-9]*[a-z0-9])?(\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*/)?(([A-Za-z0-9][-A-Za-z0-9_.]*)?[A-Za-z0-9])$
- &pending
  {type: Accepted, status: Unknown, reason: Pending, message: Waiting for controller, lastTransitionTime: '1970-01-01T00:00:00Z'}
- &status {description: The state that the controller last reported., type: object}
- &controllerEntryFields
  conditions: {<<: *conditions, minItems: 1}
  controllerName: {<<: *controllerName, description: The controller that wrote this entry.}
- &routeStatus
  <<: *status
  required: [parents]
  properties:
    parents:
      <<: *list
      description: The state of the route for each parent that a controller serves.
      maxItems: 32
      items:
        type: object
        required: [conditions, controllerName, parentRef]
        properties:
          <<: *controllerEntryFields
          parentRef: {<<: *parentRef, description: The entry of spec.parentRefs that this state belongs to.}
