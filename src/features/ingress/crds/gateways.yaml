- <<: *crd
  metadata: {name: gateways.gateway.networking.k8s.io, annotations: *annotations}
  spec:
    <<: *namespaced
    names: {kind: Gateway, listKind: GatewayList, plural: gateways, singular: gateway, shortNames: [gtw],
            categories: [gateway-api]}
    versions:
    - &gatewayVersion
      <<: *v1
      additionalPrinterColumns:
      - {name: Class, type: string, jsonPath: .spec.gatewayClassName}
      - {name: Address, type: string, jsonPath: '.status.addresses[*].value'}
      - *programmedColumn
      - *ageColumn
      schema:
        openAPIV3Schema:
          description: >-
            Ports that receive traffic for the routes attached to them. skiff opens them on every node. A Gateway whose
            port and hostname overlap with another's gets the address of a Service instead.
          type: object
          required: [spec]
          properties:
            <<: *objectFields
            spec:
              description: The class and the listeners of the Gateway.
              type: object
              required: [gatewayClassName, listeners]
              properties:
                gatewayClassName: {<<: *text253, description: 'The GatewayClass that serves this Gateway, such as skiff.'}
                addresses:
                  <<: *list
                  description: Addresses to request. skiff supports one IP address, which must be free in the Service CIDR.
                  maxItems: 16
                  items: &address
                    type: object
                    properties:
                      type: &addressType
                        <<: *text253
                        description: Form of the address, such as Hostname. Defaults to IPAddress.
                        default: IPAddress
                        pattern: ^Hostname|IPAddress|NamedAddress|[a-z0-9]([-a-z0-9]*[a-z0-9])?(\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*\/[A-Za-z0-9\/\-._~%!$&'()*+,;=:]+$
                      value: {description: The IP address or host name. Defaults to any., type: string, maxLength: 253}
                    oneOf:
                    - properties: {type: {enum: [IPAddress]}, value: {anyOf: [{format: ipv4}, {format: ipv6}]}}
                    - properties: {type: {not: {enum: [IPAddress]}}}
                    x-kubernetes-validations:
                    - message: an address of the type Hostname must be a DNS name in lower case
                      rule: >-
                        self.type != 'Hostname' || !has(self.value) ||
                        self.value.matches('^([*][.])?[a-z0-9]([-a-z0-9]*[a-z0-9])?([.][a-z0-9]([-a-z0-9]*[a-z0-9])?)*$')
                  x-kubernetes-validations:
                  - message: an IP address or host name must not be repeated
                    rule: >-
                      self.all(a, !has(a.value) || !(a.type in ['IPAddress', 'Hostname']) ||
                      self.exists_one(b, has(b.value) && a.type == b.type && a.value == b.value))
                allowedListeners:
                  description: Which ListenerSets may add listeners. Defaults to none.
                  type: object
                  properties:
                    namespaces:
                      description: Namespaces whose ListenerSets may attach. Defaults to none.
                      type: object
                      default: {from: None}
                      properties:
                        from:
                          description: None (the default), Same for the Gateway's namespace, All, or Selector.
                          type: string
                          default: None
                          enum: [All, Selector, Same, None]
                        selector: &namespaceSelector
                          description: Labels that a namespace must have. Used only if from is Selector.
                          type: object
                          x-kubernetes-map-type: atomic
                          properties:
                            matchExpressions:
                              <<: *list
                              description: Conditions on labels that must all hold.
                              items:
                                type: object
                                required: [key, operator]
                                properties:
                                  key: {description: The label to test., type: string}
                                  operator: {description: 'One of In, NotIn, Exists and DoesNotExist.', type: string}
                                  values:
                                    <<: *list
                                    description: Values for In and NotIn; empty for the other operators.
                                    items: {type: string}
                            matchLabels:
                              description: Labels that must all be present with these values.
                              type: object
                              additionalProperties: {type: string}
                infrastructure:
                  description: Settings for what a controller creates. With labels or annotations, skiff creates a Service.
                  type: object
                  properties:
                    annotations:
                      <<: *options
                      description: Annotations for the Gateway's Service.
                      x-kubernetes-validations: &metadataKeyRules
                      - message: a key must be a name of up to 63 characters, optionally after a DNS subdomain and a slash
                        rule: >-
                          self.all(k, k.matches(
                          '^([a-z0-9]([-a-z0-9]*[a-z0-9])?([.][a-z0-9]([-a-z0-9]*[a-z0-9])?)*/)?([[:alnum:]][-[:word:].]{0,61})?[[:alnum:]]$'))
                      - message: the prefix of a key must be shorter than 253 characters
                        rule: self.all(k, !k.matches('^[^/]{253}'))
                    labels:
                      description: Labels for the Gateway's Service.
                      type: object
                      maxProperties: 8
                      additionalProperties:
                        {type: string, minLength: 0, maxLength: 63, pattern: '^(([A-Za-z0-9][-A-Za-z0-9_.]*)?[A-Za-z0-9])?$'}
                      x-kubernetes-validations: *metadataKeyRules
                    parametersRef:
                      <<: *localRef
                      description: An object with settings for a particular controller. skiff accepts no Gateway that has one.
                listeners: &listeners
                  <<: *listByName
                  description: From 1 to 64 combinations of port, protocol and host name that accept traffic.
                  minItems: 1
                  maxItems: 64
                  items:
                    type: object
                    required: [name, port, protocol]
                    properties:
                      name: &listenerName
                        {<<: *subdomain, description: 'Name of the listener, unique in its list. Routes use it as sectionName.'}
                      hostname:
                        <<: *hostname
                        description: Host to serve; a leading "*." matches subdomains of any depth. Defaults to all hosts.
                      port:
                        <<: *port
                        description: TCP port to listen on. On the nodes, 80 and 443 stand for the ports of --ingress-ports.
                      protocol:
                        description: Protocol that clients use. skiff accepts HTTP, HTTPS and TLS.
                        type: string
                        minLength: 1
                        maxLength: 255
                        pattern: ^[a-zA-Z0-9]([-a-zA-Z0-9]*[a-zA-Z0-9])?$|[a-z0-9]([-a-z0-9]*[a-z0-9])?(\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*\/[A-Za-z0-9]+$
                      allowedRoutes:
                        description: Which routes may attach to the listener. Defaults to those in the same namespace.
                        type: object
                        default: {namespaces: {from: Same}}
                        properties:
                          kinds: &routeKinds
                            <<: *list
                            description: Kinds of route that may attach. Defaults to all that suit the protocol.
                            maxItems: 8
                            items:
                              type: object
                              required: [kind]
                              properties:
                                group: *gatewayGroup
                                kind: {<<: *kind, description: 'Kind of the routes, such as HTTPRoute.'}
                          namespaces:
                            description: Namespaces whose routes may attach. Defaults to this object's.
                            type: object
                            default: {from: Same}
                            properties:
                              from:
                                description: Same (the default) for this object's namespace, All, or Selector.
                                type: string
                                default: Same
                                enum: [All, Selector, Same]
                              selector: *namespaceSelector
                      tls:
                        description: TLS settings. Needed for HTTPS and TLS, and not allowed for HTTP, TCP and UDP.
                        type: object
                        properties:
                          certificateRefs:
                            <<: *list
                            description: Secrets with the listener's certificates and keys. Terminate needs at least one.
                            maxItems: 64
                            items: *secretRef
                          # Dropped from the API and not implemented, but pruning it would hide a restriction.
                          frontendValidation:
                            description: Replaced by the Gateway's spec.tls.frontend. skiff refuses the traffic if it is set.
                            type: object
                            x-kubernetes-preserve-unknown-fields: true
                          mode:
                            description: >-
                              Terminate (the default) decrypts traffic at the Gateway. Passthrough, for the protocol TLS,
                              forwards it encrypted.
                            type: string
                            default: Terminate
                            enum: [Terminate, Passthrough]
                          options:
                            <<: *options
                            description: Settings for a particular controller. skiff refuses the traffic if any is set.
                        x-kubernetes-validations:
                        - message: the mode Terminate needs certificateRefs or options
                          rule: >-
                            self.mode == 'Passthrough' || (has(self.certificateRefs) && size(self.certificateRefs) > 0) ||
                            (has(self.options) && size(self.options) > 0)
                    x-kubernetes-validations:
                    - message: the protocols HTTP, TCP and UDP cannot have tls, and the protocol TLS needs it
                      rule: "has(self.tls) ? !(self.protocol in ['HTTP', 'TCP', 'UDP']) : self.protocol != 'TLS'"
                    - message: the protocol HTTPS needs the tls mode Terminate
                      rule: self.protocol != 'HTTPS' || !has(self.tls) || self.tls.mode == 'Terminate'
                    - message: the protocols TCP and UDP cannot have a hostname
                      rule: "!has(self.hostname) || !(self.protocol in ['TCP', 'UDP'])"
                  x-kubernetes-validations:
                  - message: listeners must differ in port, protocol or hostname
                    rule: >-
                      self.all(a, self.exists_one(b, a.port == b.port && a.protocol == b.protocol &&
                      (has(a.hostname) ? has(b.hostname) && a.hostname == b.hostname : !has(b.hostname))))
                tls:
                  description: TLS settings for all listeners.
                  type: object
                  properties:
                    backend:
                      description: Settings for connections to Services that have a BackendTLSPolicy.
                      type: object
                      properties:
                        clientCertificateRef: {<<: *secretRef, description: The certificate and key to present to them.}
                    frontend:
                      description: Validation of the certificates of clients on HTTPS listeners.
                      type: object
                      required: [default]
                      properties:
                        default: &frontendTLS
                          description: Settings for the ports that perPort does not list.
                          type: object
                          properties:
                            validation:
                              description: If set, clients are asked for a certificate.
                              type: object
                              required: [caCertificateRefs]
                              properties:
                                caCertificateRefs:
                                  <<: *list
                                  description: ConfigMaps with the trusted CAs in the key ca.crt.
                                  minItems: 1
                                  maxItems: 16
                                  items: *objectRef
                                mode:
                                  description: >-
                                    AllowValidOnly (the default) refuses clients without a valid certificate.
                                    AllowInsecureFallback serves them too.
                                  type: string
                                  default: AllowValidOnly
                                  enum: [AllowValidOnly, AllowInsecureFallback]
                        perPort:
                          description: Settings that replace the default for single ports.
                          type: array
                          maxItems: 64
                          x-kubernetes-list-type: map
                          x-kubernetes-list-map-keys: [port]
                          items:
                            type: object
                            required: [port, tls]
                            properties:
                              port: {<<: *port, description: The port of the listeners.}
                              tls: {<<: *frontendTLS, description: Settings for that port.}
            status:
              <<: *status
              default: &pendingStatus {conditions: &pendingConditions [*pending, {<<: *pending, type: Programmed}]}
              properties:
                addresses:
                  <<: *list
                  description: Where clients reach the Gateway. These are the nodes' addresses, or that of its Service.
                  maxItems: 16
                  items:
                    <<: *address
                    required: [value]
                    properties: {type: *addressType, value: {<<: *text253, description: The IP address or host name.}}
                attachedListenerSets: {<<: *int32, description: Number of accepted ListenerSets.}
                conditions: &gatewayConditions {<<: *conditions, default: *pendingConditions}
                listeners: &listenerStatuses
                  <<: *listByName
                  description: The state of each listener.
                  maxItems: 64
                  items:
                    type: object
                    required: [attachedRoutes, conditions, name]
                    properties:
                      attachedRoutes: {<<: *int32, description: Number of routes that are attached to the listener.}
                      conditions: *conditions
                      name: *listenerName
                      supportedKinds:
                        {<<: *routeKinds, description: Kinds of route that the listener allows and the controller supports.}
    - {<<: *gatewayVersion, name: v1beta1, storage: false}
