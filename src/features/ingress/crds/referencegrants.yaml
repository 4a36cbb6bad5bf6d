- <<: *crd
  metadata: {name: referencegrants.gateway.networking.k8s.io, annotations: *annotations}
  spec:
    <<: *namespaced
    names: {kind: ReferenceGrant, listKind: ReferenceGrantList, plural: referencegrants, singular: referencegrant,
            shortNames: [refgrant], categories: [gateway-api]}
    versions:
    - &referenceGrantVersion
      name: v1
      served: true
      storage: false
      additionalPrinterColumns: [*ageColumn]
      schema:
        openAPIV3Schema:
          description: Lets Gateways and routes in other namespaces refer to objects in this namespace.
          type: object
          required: [spec]
          properties:
            <<: *objectFields
            spec:
              description: Every entry of from may refer to every entry of to.
              type: object
              required: [from, to]
              properties:
                from:
                  <<: *list
                  description: The objects that may make references, by kind and namespace.
                  minItems: 1
                  maxItems: 16
                  items:
                    type: object
                    required: [group, kind, namespace]
                    properties:
                      group: {<<: *group, description: 'API group of the referring objects, such as gateway.networking.k8s.io.'}
                      kind: {<<: *kind, description: 'Kind of the referring objects, such as HTTPRoute or Gateway.'}
                      namespace: {<<: *namespace, description: Namespace of the referring objects.}
                to:
                  <<: *list
                  description: The objects in this namespace that may be referred to, such as Services or Secrets.
                  minItems: 1
                  maxItems: 16
                  items:
                    type: object
                    required: [group, kind]
                    properties:
                      <<: *localRefFields
                      name: {<<: *name, description: Limits the grant to the object of this name. Defaults to all of the kind.}
    - {<<: *referenceGrantVersion, name: v1beta1, storage: true}
