- <<: *crd
  metadata: {name: gatewayclasses.gateway.networking.k8s.io, annotations: *annotations}
  spec:
    group: gateway.networking.k8s.io
    scope: Cluster
    names: {kind: GatewayClass, listKind: GatewayClassList, plural: gatewayclasses, singular: gatewayclass,
            shortNames: [gc], categories: [gateway-api]}
    versions:
    - &gatewayClassVersion
      <<: *v1
      additionalPrinterColumns:
      - {name: Controller, type: string, jsonPath: .spec.controllerName}
      - *acceptedColumn
      - *ageColumn
      - {name: Description, type: string, priority: 1, jsonPath: .spec.description}
      schema:
        openAPIV3Schema:
          description: Assigns Gateways to a controller. The built-in class is named skiff.
          type: object
          required: [spec]
          properties:
            <<: *objectFields
            spec:
              description: The controller of the class and its settings.
              type: object
              required: [controllerName]
              properties:
                controllerName:
                  <<: *controllerName
                  description: The controller that serves Gateways of this class, as DOMAIN/PATH. Immutable.
                  x-kubernetes-validations: [{rule: self == oldSelf, message: Value is immutable}]
                description: {description: 'A note for people, of at most 64 characters.', type: string, maxLength: 64}
                parametersRef:
                  <<: *localRef
                  description: An object with settings for a particular controller. skiff accepts no class that has one.
                  properties:
                    <<: *localRefFields
                    namespace: {<<: *namespace, description: Namespace of the object; omit it for a cluster-scoped kind.}
            status:
              <<: *status
              default: {conditions: [*pending]}
              properties:
                conditions: {<<: *conditions, default: [*pending]}
                supportedFeatures:
                  <<: *listByName
                  description: Gateway API features that the controller offers, in alphabetical order.
                  maxItems: 64
                  items: {type: object, required: [name], properties: {name: {description: Name of the feature., type: string}}}
    - {<<: *gatewayClassVersion, name: v1beta1, storage: false}
