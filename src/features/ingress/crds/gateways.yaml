# Installed if the cluster has none. Written from the Gateway API's reference (gateway-api.sigs.k8s.io/reference/spec),
# standard channel. The descriptions are the text of `kubectl explain`, and say what skiff does.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: gateways.gateway.networking.k8s.io
  annotations:
    api-approved.kubernetes.io: https://github.com/kubernetes-sigs/gateway-api
    gateway.networking.k8s.io/bundle-version: v1.4.0
    gateway.networking.k8s.io/channel: standard
spec:
  group: gateway.networking.k8s.io
  names:
    plural: gateways
    singular: gateway
    shortNames: [gtw]
    kind: Gateway
    listKind: GatewayList
    categories: [gateway-api]
  scope: Namespaced
  versions:
  - name: v1
    served: true
    storage: true
    schema: &schema
      openAPIV3Schema:
        description: >-
          Ports that receive traffic for the routes attached to them. skiff opens them on every node, and Gateways on
          the same port share their routes.
        type: object
        required: [spec]
        properties:
          apiVersion: {type: string}
          kind: {type: string}
          metadata: {type: object}
          spec:
            description: The class and the listeners of the Gateway.
            type: object
            required: [gatewayClassName, listeners]
            properties:
              addresses:
                description: Addresses to request. skiff ignores them and uses those of the nodes.
                type: array
                maxItems: 16
                items:
                  type: object
                  properties:
                    type:
                      description: Form of the address, such as Hostname. Defaults to IPAddress.
                      type: string
                      default: IPAddress
                    value:
                      description: The IP address or host name.
                      type: string
                      maxLength: 253
                x-kubernetes-list-type: atomic
              gatewayClassName:
                description: The GatewayClass whose controller serves this Gateway, such as skiff.
                type: string
                maxLength: 253
                minLength: 1
              infrastructure:
                description: Settings for resources that a controller creates for a Gateway. skiff ignores them.
                type: object
                properties:
                  annotations:
                    description: Annotations for those resources. skiff ignores them.
                    type: object
                    maxProperties: 8
                    additionalProperties: {type: string}
                  labels:
                    description: Labels for those resources. skiff ignores them.
                    type: object
                    maxProperties: 8
                    additionalProperties: {type: string}
                  parametersRef:
                    description: An object with settings for a particular controller. skiff ignores it.
                    type: object
                    required: [group, kind, name]
                    properties:
                      group:
                        description: API group of the referenced object; empty for the core group.
                        type: string
                        maxLength: 253
                        pattern: ^$|^[a-z0-9]([-a-z0-9]*[a-z0-9])?(\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*$
                      kind:
                        description: Kind of the referenced object.
                        type: string
                        maxLength: 63
                        minLength: 1
                        pattern: ^[a-zA-Z]([-a-zA-Z0-9]*[a-zA-Z0-9])?$
                      name:
                        description: Name of the referenced object.
                        type: string
                        maxLength: 253
                        minLength: 1
              listeners:
                description: From 1 to 64 combinations of port, protocol and host name that accept traffic.
                type: array
                maxItems: 64
                minItems: 1
                items:
                  type: object
                  required: [name, port, protocol]
                  properties:
                    allowedRoutes:
                      description: >-
                        Which routes may attach to the listener. Defaults to those in the Gateway's namespace.
                      type: object
                      default: {namespaces: {from: Same}}
                      properties:
                        kinds:
                          description: >-
                            Kinds of route that may attach. Defaults to HTTPRoute and GRPCRoute; skiff supports no
                            others.
                          type: array
                          maxItems: 8
                          items:
                            type: object
                            required: [kind]
                            properties:
                              group:
                                description: API group of the routes. Defaults to gateway.networking.k8s.io.
                                type: string
                                default: gateway.networking.k8s.io
                                maxLength: 253
                                pattern: ^$|^[a-z0-9]([-a-z0-9]*[a-z0-9])?(\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*$
                              kind:
                                description: Kind of the routes, such as HTTPRoute.
                                type: string
                                maxLength: 63
                                minLength: 1
                                pattern: ^[a-zA-Z]([-a-zA-Z0-9]*[a-zA-Z0-9])?$
                          x-kubernetes-list-type: atomic
                        namespaces:
                          description: Namespaces whose routes may attach. Defaults to the Gateway's.
                          type: object
                          default: {from: Same}
                          properties:
                            from:
                              description: >-
                                Same (the default) allows the Gateway's namespace, All allows every namespace, Selector
                                those that match selector, and None no namespace.
                              type: string
                              default: Same
                              enum: [All, Selector, Same, None]
                            selector:
                              description: Labels that a namespace must have. Used only if from is Selector.
                              type: object
                              properties:
                                matchExpressions:
                                  description: Conditions on labels that must all hold.
                                  type: array
                                  items:
                                    type: object
                                    required: [key, operator]
                                    properties:
                                      key:
                                        description: The label to test.
                                        type: string
                                      operator:
                                        description: One of In, NotIn, Exists and DoesNotExist.
                                        type: string
                                      values:
                                        description: Values for In and NotIn; empty for the other operators.
                                        type: array
                                        items: {type: string}
                                        x-kubernetes-list-type: atomic
                                  x-kubernetes-list-type: atomic
                                matchLabels:
                                  description: Labels that must all be present with these values.
                                  type: object
                                  additionalProperties: {type: string}
                              x-kubernetes-map-type: atomic
                    hostname:
                      description: Host to serve; a leading "*." matches subdomains of any depth. Defaults to all hosts.
                      type: string
                      maxLength: 253
                      minLength: 1
                      pattern: ^(\*\.)?[a-z0-9]([-a-z0-9]*[a-z0-9])?(\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*$
                    name:
                      description: Name of the listener, unique in the Gateway. Routes use it as sectionName.
                      type: string
                      maxLength: 253
                      minLength: 1
                      pattern: ^[a-z0-9]([-a-z0-9]*[a-z0-9])?(\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*$
                    port:
                      description: TCP port to listen on. skiff replaces 80 and 443 with the ports of --ingress-ports.
                      type: integer
                      format: int32
                      maximum: 65535
                      minimum: 1
                    protocol:
                      description: Protocol that clients use. skiff accepts only HTTP and HTTPS.
                      type: string
                      maxLength: 255
                      minLength: 1
                    tls:
                      description: TLS settings. Required for HTTPS, and not allowed for HTTP, TCP and UDP.
                      type: object
                      properties:
                        certificateRefs:
                          description: Secrets with the listener's certificates and keys. HTTPS needs at least one.
                          type: array
                          maxItems: 64
                          items:
                            type: object
                            required: [name]
                            properties:
                              group:
                                description: API group of the object. Defaults to the core group (empty).
                                type: string
                                default: ''
                                maxLength: 253
                                pattern: ^$|^[a-z0-9]([-a-z0-9]*[a-z0-9])?(\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*$
                              kind:
                                description: Kind of the object. Defaults to Secret, the only kind that skiff supports.
                                type: string
                                default: Secret
                                maxLength: 63
                                minLength: 1
                                pattern: ^[a-zA-Z]([-a-zA-Z0-9]*[a-zA-Z0-9])?$
                              name:
                                description: Name of the referenced object.
                                type: string
                                maxLength: 253
                                minLength: 1
                              namespace:
                                description: >-
                                  Namespace of the Secret. Defaults to the Gateway's; any other needs a ReferenceGrant.
                                type: string
                                maxLength: 63
                                minLength: 1
                                pattern: ^[a-z0-9]([-a-z0-9]*[a-z0-9])?$
                          x-kubernetes-list-type: atomic
                        # Not implemented, but pruning it would hide a restriction.
                        frontendValidation:
                          description: >-
                            Validation of client certificates. skiff does not support it, and answers with status 403 if
                            it is set.
                          type: object
                          x-kubernetes-preserve-unknown-fields: true
                        mode:
                          description: >-
                            Terminate (the default) decrypts traffic at the Gateway. Passthrough forwards it encrypted;
                            skiff does not support it.
                          type: string
                          default: Terminate
                          enum: [Terminate, Passthrough]
                        options:
                          description: >-
                            Settings for a particular controller. skiff supports none, and answers with status 403 if
                            any is set.
                          type: object
                          maxProperties: 16
                          additionalProperties: {type: string}
                x-kubernetes-list-map-keys: [name]
                x-kubernetes-list-type: map
                x-kubernetes-validations:
                - rule: 'self.all(l, l.protocol in [''HTTP'', ''TCP'', ''UDP''] ? !has(l.tls) : true)'
                  message: tls must not be specified for protocols ['HTTP', 'TCP', 'UDP']
              # Not implemented, but pruning it would hide a restriction.
              tls:
                description: >-
                  TLS settings for all listeners. skiff ignores backend, and answers with status 403 on HTTPS listeners
                  for which frontend asks for client certificate validation.
                type: object
                x-kubernetes-preserve-unknown-fields: true
          status:
            description: The state that the controller last reported.
            type: object
            properties:
              addresses:
                description: Where clients reach the Gateway. skiff lists up to 16 node addresses.
                type: array
                maxItems: 16
                items:
                  type: object
                  required: [value]
                  properties:
                    type:
                      description: Form of the address, such as Hostname. Defaults to IPAddress.
                      type: string
                      default: IPAddress
                    value:
                      description: The IP address or host name.
                      type: string
                x-kubernetes-list-type: atomic
              conditions: &conditions
                description: Results of the controller's checks, one for each type.
                type: array
                maxItems: 8
                items:
                  type: object
                  required: [lastTransitionTime, message, reason, status, type]
                  properties:
                    lastTransitionTime:
                      description: When the status last changed, in RFC 3339 format.
                      type: string
                      format: date-time
                    message:
                      description: Cause of the status as text, for people.
                      type: string
                      maxLength: 32768
                    observedGeneration:
                      description: The metadata.generation of the object that was checked.
                      type: integer
                      format: int64
                      minimum: 0
                    reason:
                      description: Cause of the status as one CamelCase word, for programs.
                      type: string
                      maxLength: 1024
                      minLength: 1
                    status:
                      description: Whether the condition holds (True, False or Unknown).
                      type: string
                      enum: ['True', 'False', Unknown]
                    type:
                      description: What was checked, such as Accepted, Programmed or ResolvedRefs.
                      type: string
                      maxLength: 316
                x-kubernetes-list-map-keys: [type]
                x-kubernetes-list-type: map
              listeners:
                description: The state of each listener.
                type: array
                maxItems: 64
                items:
                  type: object
                  required: [attachedRoutes, conditions, name]
                  properties:
                    attachedRoutes:
                      description: Number of routes that are attached to the listener.
                      type: integer
                      format: int32
                    conditions: *conditions
                    name:
                      description: Name of the listener, unique in the Gateway. Routes use it as sectionName.
                      type: string
                      maxLength: 253
                      minLength: 1
                      pattern: ^[a-z0-9]([-a-z0-9]*[a-z0-9])?(\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*$
                    supportedKinds:
                      description: Kinds of route that the listener allows and the controller supports.
                      type: array
                      maxItems: 8
                      items:
                        type: object
                        required: [kind]
                        properties:
                          group:
                            description: API group of the routes.
                            type: string
                            maxLength: 253
                            pattern: ^$|^[a-z0-9]([-a-z0-9]*[a-z0-9])?(\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*$
                          kind:
                            description: Kind of the routes.
                            type: string
                            maxLength: 63
                            minLength: 1
                            pattern: ^[a-zA-Z]([-a-zA-Z0-9]*[a-zA-Z0-9])?$
                      x-kubernetes-list-type: atomic
                x-kubernetes-list-map-keys: [name]
                x-kubernetes-list-type: map
    subresources: {status: {}}
    additionalPrinterColumns:
    - {name: Class, type: string, jsonPath: .spec.gatewayClassName}
    - {name: Address, type: string, jsonPath: '.status.addresses[*].value'}
    - {name: Programmed, type: string, jsonPath: '.status.conditions[?(@.type=="Programmed")].status'}
    - {name: Age, type: date, jsonPath: .metadata.creationTimestamp}
  - name: v1beta1
    served: true
    storage: false
    schema: *schema
    subresources: {status: {}}
    additionalPrinterColumns:
    - {name: Class, type: string, jsonPath: .spec.gatewayClassName}
    - {name: Address, type: string, jsonPath: '.status.addresses[*].value'}
    - {name: Programmed, type: string, jsonPath: '.status.conditions[?(@.type=="Programmed")].status'}
    - {name: Age, type: date, jsonPath: .metadata.creationTimestamp}
