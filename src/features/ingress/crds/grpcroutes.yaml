# Installed if the cluster has none. Written from the Gateway API's reference (gateway-api.sigs.k8s.io/reference/spec),
# standard channel. The descriptions are the text of `kubectl explain`, and say what skiff does.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: grpcroutes.gateway.networking.k8s.io
  annotations:
    api-approved.kubernetes.io: https://github.com/kubernetes-sigs/gateway-api
    gateway.networking.k8s.io/bundle-version: v1.4.0
    gateway.networking.k8s.io/channel: standard
spec:
  group: gateway.networking.k8s.io
  names:
    plural: grpcroutes
    singular: grpcroute
    kind: GRPCRoute
    listKind: GRPCRouteList
    categories: [gateway-api]
  scope: Namespaced
  versions:
  - name: v1
    served: true
    storage: true
    schema:
      openAPIV3Schema:
        description: Rules that send gRPC calls from a Gateway's listeners to Services.
        type: object
        required: [spec]
        properties:
          apiVersion: {type: string}
          kind: {type: string}
          metadata: {type: object}
          spec:
            description: The Gateways, hosts and rules of the route.
            type: object
            properties:
              hostnames:
                description: >-
                  Hosts to serve, if the listener serves them too; a leading "*." matches subdomains of any depth.
                  Defaults to the listener's hosts.
                type: array
                maxItems: 16
                items:
                  type: string
                  maxLength: 253
                  minLength: 1
                  pattern: ^(\*\.)?[a-z0-9]([-a-z0-9]*[a-z0-9])?(\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*$
                x-kubernetes-list-type: atomic
              parentRefs:
                description: Gateways to attach to. A listener's allowedRoutes must allow the route.
                type: array
                maxItems: 32
                items: &parentRefsItem
                  type: object
                  required: [name]
                  properties:
                    group:
                      description: API group of the parent. Defaults to gateway.networking.k8s.io.
                      type: string
                      default: gateway.networking.k8s.io
                      maxLength: 253
                      pattern: ^$|^[a-z0-9]([-a-z0-9]*[a-z0-9])?(\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*$
                    kind:
                      description: Kind of the parent. Defaults to Gateway; skiff ignores other kinds.
                      type: string
                      default: Gateway
                      maxLength: 63
                      minLength: 1
                      pattern: ^[a-zA-Z]([-a-zA-Z0-9]*[a-zA-Z0-9])?$
                    name:
                      description: Name of the referenced object.
                      type: string
                      maxLength: 253
                      minLength: 1
                    namespace:
                      description: Namespace of the parent. Defaults to the route's.
                      type: string
                      maxLength: 63
                      minLength: 1
                      pattern: ^[a-z0-9]([-a-z0-9]*[a-z0-9])?$
                    port:
                      description: Selects only listeners on this port. Defaults to any port.
                      type: integer
                      format: int32
                      maximum: 65535
                      minimum: 1
                    sectionName:
                      description: Selects only the listener of this name. Defaults to all listeners.
                      type: string
                      maxLength: 253
                      minLength: 1
                      pattern: ^[a-z0-9]([-a-z0-9]*[a-z0-9])?(\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*$
                x-kubernetes-list-type: atomic
              rules:
                description: Which calls go to which backends.
                type: array
                maxItems: 16
                items:
                  type: object
                  properties:
                    backendRefs:
                      description: Services that share the requests by weight. The share of an invalid one fails.
                      type: array
                      maxItems: 16
                      items:
                        type: object
                        required: [name]
                        properties:
                          filters: &filters
                            description: >-
                              Filters for this backend alone. skiff supports only the two header modifiers here.
                            type: array
                            maxItems: 16
                            items:
                              type: object
                              required: [type]
                              properties:
                                extensionRef:
                                  description: >-
                                    An object that defines a custom filter. skiff supports none, and answers the rule's
                                    requests with status 403.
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
                                requestHeaderModifier: &requestHeaderModifier
                                  description: Changes the headers of a request before it goes to the backend.
                                  type: object
                                  properties:
                                    add:
                                      description: Headers to add, keeping any values that they have.
                                      type: array
                                      maxItems: 16
                                      items:
                                        type: object
                                        required: [name, value]
                                        properties:
                                          name:
                                            description: Name of the header; case-insensitive.
                                            type: string
                                            maxLength: 256
                                            minLength: 1
                                            pattern: ^[A-Za-z0-9!#$%&'*+\-.^_\x60|~]+$
                                          value:
                                            description: The value to add.
                                            type: string
                                            maxLength: 4096
                                            minLength: 1
                                      x-kubernetes-list-map-keys: [name]
                                      x-kubernetes-list-type: map
                                    remove:
                                      description: Names of headers to delete; case-insensitive.
                                      type: array
                                      maxItems: 16
                                      items: {type: string}
                                      x-kubernetes-list-type: set
                                    set:
                                      description: Headers to write, replacing any values that they have.
                                      type: array
                                      maxItems: 16
                                      items:
                                        type: object
                                        required: [name, value]
                                        properties:
                                          name:
                                            description: Name of the header; case-insensitive.
                                            type: string
                                            maxLength: 256
                                            minLength: 1
                                            pattern: ^[A-Za-z0-9!#$%&'*+\-.^_\x60|~]+$
                                          value:
                                            description: The new value.
                                            type: string
                                            maxLength: 4096
                                            minLength: 1
                                      x-kubernetes-list-map-keys: [name]
                                      x-kubernetes-list-type: map
                                requestMirror:
                                  description: >-
                                    Sends copies of requests to another Service and discards its responses. Copies all
                                    requests unless percent or fraction is set.
                                  type: object
                                  required: [backendRef]
                                  properties:
                                    backendRef:
                                      description: The Service that receives the copies.
                                      type: object
                                      required: [name]
                                      properties:
                                        group:
                                          description: API group of the backend. Defaults to the core group (empty).
                                          type: string
                                          default: ''
                                          maxLength: 253
                                          pattern: ^$|^[a-z0-9]([-a-z0-9]*[a-z0-9])?(\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*$
                                        kind:
                                          description: >-
                                            Kind of the backend. Defaults to Service. skiff supports no other kind, and
                                            no Service of type ExternalName.
                                          type: string
                                          default: Service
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
                                            Namespace of the Service. Defaults to the route's; any other needs a
                                            ReferenceGrant.
                                          type: string
                                          maxLength: 63
                                          minLength: 1
                                          pattern: ^[a-z0-9]([-a-z0-9]*[a-z0-9])?$
                                        port:
                                          description: Port of the Service (not its targetPort). Needed for a Service.
                                          type: integer
                                          format: int32
                                          maximum: 65535
                                          minimum: 1
                                    fraction:
                                      description: >-
                                        Share of requests to copy. skiff prefers it to percent if both are set.
                                      type: object
                                      required: [numerator]
                                      properties:
                                        denominator:
                                          description: The number of requests that numerator refers to. Defaults to 100.
                                          type: integer
                                          format: int32
                                          default: 100
                                          minimum: 1
                                        numerator:
                                          description: How many requests to copy out of every denominator requests.
                                          type: integer
                                          format: int32
                                          minimum: 0
                                    percent:
                                      description: Percentage of requests to copy, from 0 to 100.
                                      type: integer
                                      format: int32
                                      maximum: 100
                                      minimum: 0
                                responseHeaderModifier:
                                  <<: *requestHeaderModifier
                                  description: Changes the headers of a response before it goes to the client.
                                type:
                                  description: The action. Its settings are in the field of the corresponding name.
                                  type: string
                                  enum: [RequestHeaderModifier, ResponseHeaderModifier, RequestMirror, ExtensionRef]
                            x-kubernetes-list-type: atomic
                          group:
                            description: API group of the backend. Defaults to the core group (empty).
                            type: string
                            default: ''
                            maxLength: 253
                            pattern: ^$|^[a-z0-9]([-a-z0-9]*[a-z0-9])?(\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*$
                          kind:
                            description: >-
                              Kind of the backend. Defaults to Service. skiff supports no other kind, and no Service of
                              type ExternalName.
                            type: string
                            default: Service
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
                              Namespace of the Service. Defaults to the route's; any other needs a ReferenceGrant.
                            type: string
                            maxLength: 63
                            minLength: 1
                            pattern: ^[a-z0-9]([-a-z0-9]*[a-z0-9])?$
                          port:
                            description: Port of the Service (not its targetPort). Needed for a Service.
                            type: integer
                            format: int32
                            maximum: 65535
                            minimum: 1
                          weight:
                            description: >-
                              Share of requests, relative to the sum of the rule's weights. Defaults to 1; 0 sends none.
                            type: integer
                            format: int32
                            default: 1
                            maximum: 1000000
                            minimum: 0
                      x-kubernetes-list-type: atomic
                    filters:
                      <<: *filters
                      description: Actions on the requests that match the rule, and on their responses.
                    matches:
                      description: The rule applies if all conditions of any one entry hold. Defaults to all requests.
                      type: array
                      maxItems: 64
                      items:
                        type: object
                        properties:
                          headers:
                            description: Conditions on request headers that must all hold.
                            type: array
                            maxItems: 16
                            items:
                              type: object
                              required: [name, value]
                              properties:
                                name:
                                  description: Name of the header; case-insensitive.
                                  type: string
                                  maxLength: 256
                                  minLength: 1
                                type:
                                  description: How to compare; Exact (the default) or RegularExpression, in RE2 syntax.
                                  type: string
                                  default: Exact
                                  enum: [Exact, RegularExpression]
                                value:
                                  description: The required value, or the regular expression.
                                  type: string
                                  maxLength: 4096
                                  minLength: 1
                            x-kubernetes-list-map-keys: [name]
                            x-kubernetes-list-type: map
                          method:
                            description: Condition on the gRPC service, the method or both. Defaults to all calls.
                            type: object
                            properties:
                              method:
                                description: Name of the gRPC method. Defaults to any.
                                type: string
                                maxLength: 1024
                              service:
                                description: Name of the gRPC service, including its package. Defaults to any.
                                type: string
                                maxLength: 1024
                              type:
                                description: How to compare; Exact (the default) or RegularExpression, in RE2 syntax.
                                type: string
                                default: Exact
                                enum: [Exact, RegularExpression]
                            x-kubernetes-validations:
                            - rule: has(self.service) || has(self.method)
                              message: service or method must be specified
                      x-kubernetes-list-type: atomic
                    name:
                      description: Optional name of the rule. It does not affect routing.
                      type: string
                      maxLength: 253
                      minLength: 1
                      pattern: ^[a-z0-9]([-a-z0-9]*[a-z0-9])?(\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*$
                x-kubernetes-list-type: atomic
          status:
            description: The state that the controller last reported.
            type: object
            required: [parents]
            properties:
              parents:
                description: The state of the route for each parent that a controller serves.
                type: array
                maxItems: 32
                items:
                  type: object
                  required: [controllerName, parentRef]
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
                    controllerName:
                      description: The controller that wrote this entry.
                      type: string
                      maxLength: 253
                      minLength: 1
                      pattern: ^[a-z0-9][-a-z0-9.]*[a-z0-9]\/[A-Za-z0-9\/\-._~%!$&'()*+,;=:]+$
                    parentRef:
                      <<: *parentRefsItem
                      description: The entry of spec.parentRefs that this state belongs to.
                x-kubernetes-list-type: atomic
    subresources: {status: {}}
    additionalPrinterColumns:
    - {name: Hostnames, type: string, jsonPath: .spec.hostnames}
    - {name: Age, type: date, jsonPath: .metadata.creationTimestamp}
