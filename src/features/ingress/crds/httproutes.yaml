# Installed if the cluster has none. Written from the Gateway API's reference (gateway-api.sigs.k8s.io/reference/spec),
# standard channel. The descriptions are the text of `kubectl explain`, and say what skiff does.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: httproutes.gateway.networking.k8s.io
  annotations:
    api-approved.kubernetes.io: https://github.com/kubernetes-sigs/gateway-api
    gateway.networking.k8s.io/bundle-version: v1.4.0
    gateway.networking.k8s.io/channel: standard
spec:
  group: gateway.networking.k8s.io
  names:
    plural: httproutes
    singular: httproute
    kind: HTTPRoute
    listKind: HTTPRouteList
    categories: [gateway-api]
  scope: Namespaced
  versions:
  - name: v1
    served: true
    storage: true
    schema: &schema
      openAPIV3Schema:
        description: Rules that send HTTP requests from a Gateway's listeners to Services.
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
                description: >-
                  Which requests go to which backends. Defaults to one rule that matches every path and has no backend.
                type: array
                default: [{matches: [{path: {type: PathPrefix, value: /}}]}]
                maxItems: 16
                minItems: 1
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
                                requestRedirect:
                                  description: >-
                                    Answers with a redirect. A rule cannot have both this filter and backendRefs.
                                  type: object
                                  properties:
                                    hostname:
                                      description: Host of the new URL. Defaults to the request's.
                                      type: string
                                      maxLength: 253
                                      minLength: 1
                                      pattern: ^[a-z0-9]([-a-z0-9]*[a-z0-9])?(\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*$
                                    path: &path
                                      description: Path of the new URL. Defaults to the request's.
                                      type: object
                                      required: [type]
                                      properties:
                                        replaceFullPath:
                                          description: Text that replaces the entire path.
                                          type: string
                                          maxLength: 1024
                                        replacePrefixMatch:
                                          description: >-
                                            Text that replaces the part of the path that a PathPrefix condition matched.
                                          type: string
                                          maxLength: 1024
                                        type:
                                          description: >-
                                            Whether replaceFullPath or replacePrefixMatch applies. That field must be
                                            set.
                                          type: string
                                          enum: [ReplaceFullPath, ReplacePrefixMatch]
                                      x-kubernetes-validations:
                                      - rule: 'self.type == ''ReplaceFullPath'' ? has(self.replaceFullPath) : true'
                                        message: replaceFullPath must be specified when type is set to 'ReplaceFullPath'
                                      - rule: >-
                                          self.type == 'ReplacePrefixMatch' ? has(self.replacePrefixMatch) : true
                                        message: >-
                                          replacePrefixMatch must be specified when type is set to 'ReplacePrefixMatch'
                                    port:
                                      description: >-
                                        Port of the new URL. Defaults to 80 or 443 if scheme is set, and otherwise to
                                        the listener's.
                                      type: integer
                                      format: int32
                                      maximum: 65535
                                      minimum: 1
                                    scheme:
                                      description: Scheme of the new URL, http or https. Defaults to the request's.
                                      type: string
                                      enum: [http, https]
                                    statusCode:
                                      description: HTTP status of the redirect. Defaults to 302.
                                      type: integer
                                      default: 302
                                      enum: [301, 302, 303, 307, 308]
                                responseHeaderModifier:
                                  <<: *requestHeaderModifier
                                  description: Changes the headers of a response before it goes to the client.
                                type:
                                  description: The action. Its settings are in the field of the corresponding name.
                                  type: string
                                  enum:
                                  - RequestHeaderModifier
                                  - ResponseHeaderModifier
                                  - RequestMirror
                                  - RequestRedirect
                                  - URLRewrite
                                  - ExtensionRef
                                urlRewrite:
                                  description: Changes the host or path of a request before it goes to the backend.
                                  type: object
                                  properties:
                                    hostname:
                                      description: New value of the Host header. Defaults to the request's.
                                      type: string
                                      maxLength: 253
                                      minLength: 1
                                      pattern: ^[a-z0-9]([-a-z0-9]*[a-z0-9])?(\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*$
                                    path:
                                      <<: *path
                                      description: New path. Defaults to the request's.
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
                      default: [{path: {type: PathPrefix, value: /}}]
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
                            description: The required HTTP method. Defaults to any.
                            type: string
                            enum: [GET, HEAD, POST, PUT, DELETE, CONNECT, OPTIONS, TRACE, PATCH]
                          path:
                            description: Condition on the URL path. Defaults to the prefix /.
                            type: object
                            default: {type: PathPrefix, value: /}
                            properties:
                              type:
                                description: >-
                                  PathPrefix (the default) compares whole leading segments, Exact the entire path, and
                                  RegularExpression uses RE2 syntax.
                                type: string
                                default: PathPrefix
                                enum: [Exact, PathPrefix, RegularExpression]
                              value:
                                description: The path, which starts with /, or the regular expression. Defaults to /.
                                type: string
                                default: /
                                maxLength: 1024
                            x-kubernetes-validations:
                            - rule: 'self.type in [''Exact'',''PathPrefix''] ? self.value.startsWith(''/'') : true'
                              message: >-
                                value must be an absolute path and start with '/' when type one of ['Exact',
                                'PathPrefix']
                          queryParams:
                            description: Conditions on query parameters that must all hold.
                            type: array
                            maxItems: 16
                            items:
                              type: object
                              required: [name, value]
                              properties:
                                name:
                                  description: Name of the parameter; case-sensitive.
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
                                  maxLength: 1024
                                  minLength: 1
                            x-kubernetes-list-map-keys: [name]
                            x-kubernetes-list-type: map
                      x-kubernetes-list-type: atomic
                    name:
                      description: Optional name of the rule. It does not affect routing.
                      type: string
                      maxLength: 253
                      minLength: 1
                      pattern: ^[a-z0-9]([-a-z0-9]*[a-z0-9])?(\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*$
                    timeouts:
                      description: >-
                        Limits on the wait for a response. Without them, skiff waits 120 seconds for the response to an
                        ordinary request to begin.
                      type: object
                      properties:
                        backendRequest:
                          description: >-
                            Limit for one attempt at a backend, in the units h, m, s and ms, such as 500ms. Defaults to
                            request. With 0s, only request applies.
                          type: string
                          pattern: ^([0-9]{1,5}(h|m|s|ms)){1,4}$
                        request:
                          description: >-
                            Limit for the request, in the units h, m, s and ms, such as 1m30s. 0s selects the longest
                            limit, 49 days. skiff uses backendRequest instead if that is set and not 0s.
                          type: string
                          pattern: ^([0-9]{1,5}(h|m|s|ms)){1,4}$
                  x-kubernetes-validations:
                  - rule: >-
                      !has(self.backendRefs) || size(self.backendRefs) == 0 || !has(self.filters) || self.filters.all(f,
                      !has(f.requestRedirect))
                    message: RequestRedirect filter must not be used together with backendRefs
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
  - name: v1beta1
    served: true
    storage: false
    schema: *schema
    subresources: {status: {}}
    additionalPrinterColumns:
    - {name: Hostnames, type: string, jsonPath: .spec.hostnames}
    - {name: Age, type: date, jsonPath: .metadata.creationTimestamp}
