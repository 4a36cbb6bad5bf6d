- <<: *crd
  metadata: {name: grpcroutes.gateway.networking.k8s.io, annotations: *annotations}
  spec:
    <<: *namespaced
    names: {kind: GRPCRoute, listKind: GRPCRouteList, plural: grpcroutes, singular: grpcroute, categories: [gateway-api]}
    versions:
    - <<: *v1
      additionalPrinterColumns: *routeColumns
      schema:
        openAPIV3Schema:
          description: Rules that send gRPC calls from a Gateway's listeners to Services.
          type: object
          required: [spec]
          properties:
            <<: *objectFields
            status: *routeStatus
            spec:
              description: The Gateways, hosts and rules of the route.
              type: object
              properties:
                hostnames: *routeHostnames
                parentRefs: *parentRefs
                rules:
                  <<: *list
                  description: Which calls go to which backends.
                  maxItems: 16
                  x-kubernetes-validations: *matchCountRules
                  items:
                    type: object
                    properties:
                      name: *ruleName
                      matches:
                        <<: *list
                        description: The rule applies if all conditions of any one entry hold. Defaults to all calls.
                        maxItems: 64
                        items:
                          type: object
                          properties:
                            headers: *headerMatches
                            method:
                              description: Condition on the gRPC service, the method or both. Defaults to all calls.
                              type: object
                              properties:
                                type: *matchType
                                service:
                                  description: Name of the gRPC service, including its package. Defaults to any.
                                  type: string
                                  maxLength: 1024
                                method: {description: Name of the gRPC method. Defaults to any., type: string, maxLength: 1024}
                              x-kubernetes-validations:
                              - {message: service or method must be specified, rule: has(self.service) || has(self.method)}
                              - message: service must be identifiers that are separated by dots
                                rule: >-
                                  self.type != 'Exact' || !has(self.service) ||
                                  self.service.matches(r'^[.]?[A-Za-z_]\w*([.][A-Za-z_]\w*)*$')
                              - message: method must be an identifier
                                rule: self.type != 'Exact' || !has(self.method) || self.method.matches(r'^[A-Za-z_]\w*$')
                      filters: &grpcFilters
                        <<: *list
                        description: Actions on the calls that match the rule, and on their responses.
                        maxItems: 16
                        x-kubernetes-validations: [*oneHeaderFilterRule]
                        items:
                          type: object
                          required: [type]
                          x-kubernetes-validations: [*filterSettingsRule]
                          properties:
                            type: {<<: *filterType, enum: [RequestHeaderModifier, ResponseHeaderModifier, RequestMirror, ExtensionRef]}
                            extensionRef: *extensionRef
                            requestHeaderModifier: *requestHeaderModifier
                            responseHeaderModifier: *responseHeaderModifier
                            requestMirror: *requestMirror
                      backendRefs:
                        <<: *backendRefs
                        items:
                          <<: *backendRef
                          properties:
                            <<: *weightedBackendFields
                            filters: {<<: *grpcFilters, description: *backendFilters}
