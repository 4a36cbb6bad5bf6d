- <<: *crd
  metadata: {name: tlsroutes.gateway.networking.k8s.io, annotations: *annotations}
  spec:
    <<: *namespaced
    names: {kind: TLSRoute, listKind: TLSRouteList, plural: tlsroutes, singular: tlsroute, categories: [gateway-api]}
    versions:
    - <<: *v1
      additionalPrinterColumns: [*ageColumn]
      schema:
        openAPIV3Schema:
          description: Sends the connections of a Gateway's TLS listeners to Services, by their SNI name.
          type: object
          required: [spec]
          properties:
            <<: *objectFields
            status: *routeStatus
            spec:
              description: The Gateways, hosts and backends of the route.
              type: object
              required: [hostnames, rules]
              properties:
                parentRefs: *parentRefs
                hostnames:
                  <<: *routeHostnames
                  description: SNI names to serve, if the listener serves them too; "*." matches subdomains of any depth.
                  minItems: 1
                  maxItems: 1024
                  x-kubernetes-validations:
                  - {message: an SNI name cannot be an IP address, rule: 'self.all(h, !isIP(h))'}
                rules:
                  <<: *list
                  description: Exactly one rule, with the backends.
                  minItems: 1
                  maxItems: 1
                  items:
                    type: object
                    required: [backendRefs]
                    properties:
                      name: *ruleName
                      backendRefs:
                        <<: *backendRefs
                        minItems: 1
                        items: {<<: *backendRef, properties: *weightedBackendFields}
