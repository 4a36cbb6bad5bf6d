# Installed if the cluster has none. Written from the Gateway API's reference (gateway-api.sigs.k8s.io/reference/spec),
# standard channel. The descriptions are the text of `kubectl explain`, and say what skiff does.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: gatewayclasses.gateway.networking.k8s.io
  annotations:
    api-approved.kubernetes.io: https://github.com/kubernetes-sigs/gateway-api
    gateway.networking.k8s.io/bundle-version: v1.4.0
    gateway.networking.k8s.io/channel: standard
spec:
  group: gateway.networking.k8s.io
  names:
    plural: gatewayclasses
    singular: gatewayclass
    shortNames: [gc]
    kind: GatewayClass
    listKind: GatewayClassList
    categories: [gateway-api]
  scope: Cluster
  versions:
  - name: v1
    served: true
    storage: true
    schema: &schema
      openAPIV3Schema:
        description: Assigns Gateways to a controller. The built-in class is named skiff.
        type: object
        required: [spec]
        properties:
          apiVersion: {type: string}
          kind: {type: string}
          metadata: {type: object}
          spec:
            description: The controller of the class and its settings.
            type: object
            required: [controllerName]
            properties:
              controllerName:
                description: The controller that serves Gateways of this class, as DOMAIN/PATH. Immutable.
                type: string
                maxLength: 253
                minLength: 1
                pattern: ^[a-z0-9][-a-z0-9.]*[a-z0-9]\/[A-Za-z0-9\/\-._~%!$&'()*+,;=:]+$
                x-kubernetes-validations:
                - rule: self == oldSelf
                  message: Value is immutable
              description:
                description: A note for people, of at most 64 characters.
                type: string
                maxLength: 64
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
                  namespace:
                    description: Namespace of the object; omit it for a cluster-scoped kind.
                    type: string
                    maxLength: 63
                    minLength: 1
                    pattern: ^[a-z0-9]([-a-z0-9]*[a-z0-9])?$
          status:
            description: The state that the controller last reported.
            type: object
            properties:
              conditions:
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
              supportedFeatures:
                description: Gateway API features that the controller offers. skiff does not set this.
                type: array
                maxItems: 64
                items:
                  type: object
                  required: [name]
                  properties: {name: {description: Name of the feature., type: string}}
                x-kubernetes-list-map-keys: [name]
                x-kubernetes-list-type: map
    subresources: {status: {}}
    additionalPrinterColumns:
    - {name: Controller, type: string, jsonPath: .spec.controllerName}
    - {name: Accepted, type: string, jsonPath: '.status.conditions[?(@.type=="Accepted")].status'}
    - {name: Age, type: date, jsonPath: .metadata.creationTimestamp}
    - {name: Description, type: string, priority: 1, jsonPath: .spec.description}
  - name: v1beta1
    served: true
    storage: false
    schema: *schema
    subresources: {status: {}}
    additionalPrinterColumns:
    - {name: Controller, type: string, jsonPath: .spec.controllerName}
    - {name: Accepted, type: string, jsonPath: '.status.conditions[?(@.type=="Accepted")].status'}
    - {name: Age, type: date, jsonPath: .metadata.creationTimestamp}
    - {name: Description, type: string, priority: 1, jsonPath: .spec.description}
