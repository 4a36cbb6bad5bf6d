- <<: *crd
  metadata: {name: httproutes.gateway.networking.k8s.io, annotations: *annotations}
  spec:
    <<: *namespaced
    names: {kind: HTTPRoute, listKind: HTTPRouteList, plural: httproutes, singular: httproute, categories: [gateway-api]}
    versions:
    - &httpRouteVersion
      <<: *v1
      additionalPrinterColumns: &routeColumns [{name: Hostnames, type: string, jsonPath: .spec.hostnames}, *ageColumn]
      schema:
        openAPIV3Schema:
          description: Rules that send HTTP requests from a Gateway's listeners to Services.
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
                  description: Which requests go to which backends. Defaults to one rule for every path, without a backend.
                  default: [{matches: &allPaths [{path: {type: PathPrefix, value: /}}]}]
                  minItems: 1
                  maxItems: 16
                  x-kubernetes-validations: &matchCountRules
                  - message: all rules together can have at most 128 matches
                    rule: 'self.map(r, has(r.matches) ? size(r.matches) : 0).sum() <= 128'
                  items:
                    type: object
                    properties:
                      name: *ruleName
                      matches:
                        <<: *list
                        description: The rule applies if all conditions of any one entry hold. Defaults to all requests.
                        default: *allPaths
                        maxItems: 64
                        items:
                          type: object
                          properties:
                            headers: &headerMatches
                              <<: *listByName
                              description: Conditions on request headers that must all hold.
                              maxItems: 16
                              items:
                                type: object
                                required: [name, value]
                                properties:
                                  name: &headerName
                                    description: Name of the header; case-insensitive.
                                    type: string
                                    minLength: 1
                                    maxLength: 256
                                    pattern: ^[A-Za-z0-9!#$%&'*+\-.^_\x60|~]+$
                                  type: &matchType
                                    description: How to compare; Exact (the default) or RegularExpression, in RE2 syntax.
                                    type: string
                                    default: Exact
                                    enum: [Exact, RegularExpression]
                                  value: &headerValue
                                    description: The required value, or the regular expression.
                                    type: string
                                    minLength: 1
                                    maxLength: 4096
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
                              - message: a path must start with a slash and have only the characters of a URL path
                                rule: >-
                                  self.type == 'RegularExpression' ||
                                  self.value.matches(r"^/([-\w/.~!$&'()*+,;=:@]|%[[:xdigit:]]{2})*$")
                              - message: a path cannot have an encoded slash, or a segment that is empty, "." or ".."
                                rule: self.type == 'RegularExpression' || !self.value.matches('//|%2[fF]|/[.][.]?(/|$)')
                            queryParams:
                              <<: *listByName
                              description: Conditions on query parameters that must all hold.
                              maxItems: 16
                              items:
                                type: object
                                required: [name, value]
                                properties:
                                  name: {<<: *headerName, description: Name of the parameter; case-sensitive.}
                                  type: *matchType
                                  value: {<<: *headerValue, maxLength: 1024}
                      filters: &httpFilters
                        <<: *list
                        description: Actions on the requests that match the rule, and on their responses.
                        maxItems: 16
                        x-kubernetes-validations:
                        - &oneHeaderFilterRule
                          message: a header modifier cannot be repeated
                          rule: >-
                            size(self.filter(f, has(f.requestHeaderModifier))) < 2 &&
                            size(self.filter(f, has(f.responseHeaderModifier))) < 2
                        - message: there can be only one CORS filter, and only one RequestRedirect or URLRewrite filter
                          rule: >-
                            size(self.filter(f, has(f.cors))) < 2 &&
                            size(self.filter(f, has(f.requestRedirect) || has(f.urlRewrite))) < 2
                        items:
                          type: object
                          required: [type]
                          x-kubernetes-validations:
                          - &filterSettingsRule
                            message: a filter must have the settings for its type, and no others
                            rule: >-
                              has(self.requestHeaderModifier) == (self.type == 'RequestHeaderModifier') &&
                              has(self.responseHeaderModifier) == (self.type == 'ResponseHeaderModifier') &&
                              has(self.requestMirror) == (self.type == 'RequestMirror') &&
                              has(self.extensionRef) == (self.type == 'ExtensionRef')
                          - <<: *filterSettingsRule
                            rule: >-
                              has(self.requestRedirect) == (self.type == 'RequestRedirect') &&
                              has(self.urlRewrite) == (self.type == 'URLRewrite') && has(self.cors) == (self.type == 'CORS')
                          properties:
                            type: &filterType
                              description: The action. Its settings are in the field of the corresponding name.
                              type: string
                              enum: [RequestHeaderModifier, ResponseHeaderModifier, RequestMirror, RequestRedirect,
                                     URLRewrite, ExtensionRef, CORS]
                            extensionRef: &extensionRef
                              <<: *localRef
                              description: >-
                                An object that defines a custom filter. skiff supports none, and answers the rule's
                                requests with status 403.
                            requestHeaderModifier: &requestHeaderModifier
                              description: Changes the headers of a request before it goes to the backend.
                              type: object
                              properties:
                                add: &newHeaders
                                  <<: *listByName
                                  description: Headers to add, keeping any values that they have.
                                  maxItems: 16
                                  items:
                                    type: object
                                    required: [name, value]
                                    properties: {name: *headerName, value: {<<: *headerValue, description: The new value.}}
                                set: {<<: *newHeaders, description: 'Headers to write, replacing any values that they have.'}
                                remove:
                                  <<: *set
                                  description: Names of headers to delete; case-insensitive.
                                  maxItems: 16
                                  items: {type: string}
                            responseHeaderModifier: &responseHeaderModifier
                              <<: *requestHeaderModifier
                              description: Changes the headers of a response before it goes to the client.
                            requestMirror: &requestMirror
                              description: >-
                                Sends copies of requests to another Service and discards its responses. Copies all
                                requests unless percent or fraction is set.
                              type: object
                              required: [backendRef]
                              properties:
                                backendRef: {<<: *backendRef, description: The Service that receives the copies.}
                                percent: {<<: *int32, description: Percentage of requests to copy., minimum: 0, maximum: 100}
                                fraction:
                                  description: Share of requests to copy.
                                  type: object
                                  required: [numerator]
                                  properties:
                                    numerator:
                                      <<: *int32
                                      description: How many requests to copy out of every denominator requests.
                                      minimum: 0
                                    denominator:
                                      <<: *int32
                                      description: The number of requests that numerator refers to. Defaults to 100.
                                      default: 100
                                      minimum: 1
                                  x-kubernetes-validations:
                                  - {message: the fraction cannot exceed 1, rule: self.numerator <= self.denominator}
                              x-kubernetes-validations:
                              - {message: percent and fraction exclude each other, rule: '!has(self.percent) || !has(self.fraction)'}
                            requestRedirect:
                              description: Answers with a redirect. A rule cannot have both this filter and backendRefs.
                              type: object
                              properties:
                                scheme:
                                  description: Scheme of the new URL, http or https. Defaults to the request's.
                                  type: string
                                  enum: [http, https]
                                hostname: {<<: *subdomain, description: Host of the new URL. Defaults to the request's.}
                                port:
                                  <<: *port
                                  description: Port of the new URL. Defaults to 80 or 443 if scheme is set, else to the listener's.
                                statusCode:
                                  description: HTTP status of the redirect. Defaults to 302.
                                  type: integer
                                  default: 302
                                  enum: [301, 302, 303, 307, 308]
                                path: &pathModifier
                                  description: The new path. Defaults to the request's.
                                  type: object
                                  required: [type]
                                  properties:
                                    type:
                                      description: Whether replaceFullPath or replacePrefixMatch applies.
                                      type: string
                                      enum: [ReplaceFullPath, ReplacePrefixMatch]
                                    replaceFullPath: {description: Text that replaces the entire path., type: string, maxLength: 1024}
                                    replacePrefixMatch:
                                      description: Text that replaces the part of the path that a PathPrefix condition matched.
                                      type: string
                                      maxLength: 1024
                                  x-kubernetes-validations:
                                  - message: a path must have the field that its type names, and not the other
                                    rule: >-
                                      has(self.replaceFullPath) == (self.type == 'ReplaceFullPath') &&
                                      has(self.replaceFullPath) != has(self.replacePrefixMatch)
                            urlRewrite:
                              description: Changes the host or path of a request before it goes to the backend.
                              type: object
                              properties:
                                hostname: {<<: *subdomain, description: New value of the Host header. Defaults to the request's.}
                                path: *pathModifier
                            cors:
                              description: Answers CORS preflight requests, and adds CORS headers for the allowed origins.
                              type: object
                              properties:
                                allowOrigins:
                                  <<: *set
                                  description: Origins such as https://shop.example or https://*.example, or "*" for all.
                                  maxItems: 64
                                  items:
                                    <<: *text253
                                    pattern: (^\*$)|(^(http(s)?):\/\/(((\*\.)?([a-zA-Z0-9\-]+\.)*[a-zA-Z0-9-]+|\*)(:([0-9]{1,5}))?)$)
                                  x-kubernetes-validations: &loneWildcardRules
                                  - {message: '"*" must be the only entry', rule: "size(self) < 2 || !('*' in self)"}
                                allowMethods:
                                  <<: *set
                                  description: Methods that those origins may use, or "*" for all.
                                  maxItems: 9
                                  items: {type: string, enum: [GET, HEAD, POST, PUT, DELETE, CONNECT, OPTIONS, TRACE, PATCH, '*']}
                                  x-kubernetes-validations: *loneWildcardRules
                                allowHeaders:
                                  <<: *set
                                  description: Request headers that those origins may send, or "*" for all.
                                  maxItems: 64
                                  items: *headerName
                                  x-kubernetes-validations: *loneWildcardRules
                                exposeHeaders:
                                  {<<: *set, description: Response headers that scripts may read., maxItems: 64, items: *headerName}
                                allowCredentials: {description: Whether requests may have cookies. Defaults to false., type: boolean}
                                maxAge:
                                  <<: *int32
                                  description: Seconds for which a browser may reuse a preflight response. Defaults to 5.
                                  default: 5
                                  minimum: 1
                      backendRefs:
                        <<: *backendRefs
                        items:
                          <<: *backendRef
                          properties:
                            <<: *weightedBackendFields
                            filters:
                              <<: *httpFilters
                              description: &backendFilters Filters for this backend alone. skiff supports only the header modifiers here.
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
                            pattern: &duration ^([0-9]{1,5}(h|m|s|ms)){1,4}$
                          request:
                            description: >-
                              Limit for the request, in the units h, m, s and ms, such as 1m30s. 0s selects the longest
                              limit, 49 days. skiff uses backendRequest instead if that is set and not 0s.
                            type: string
                            pattern: *duration
                        x-kubernetes-validations:
                        - message: backendRequest cannot be longer than request
                          rule: >-
                            !has(self.request) || !has(self.backendRequest) || duration(self.request) == duration('0s') ||
                            duration(self.backendRequest) <= duration(self.request)
                    x-kubernetes-validations:
                    - message: a rule with backendRefs cannot have a RequestRedirect filter
                      rule: >-
                        !has(self.backendRefs) || size(self.backendRefs) == 0 || !has(self.filters) ||
                        self.filters.all(f, !has(f.requestRedirect))
                    - message: replacePrefixMatch needs exactly one match, of the type PathPrefix
                      rule: >-
                        (size(self.matches) == 1 && self.matches[0].path.type == 'PathPrefix') || !(
                        (has(self.filters) && self.filters.exists(f,
                        f.?requestRedirect.?path.?replacePrefixMatch.hasValue() ||
                        f.?urlRewrite.?path.?replacePrefixMatch.hasValue())) ||
                        (has(self.backendRefs) && (
                        self.backendRefs.exists_one(b, has(b.filters) &&
                        b.filters.exists(f, f.?requestRedirect.?path.?replacePrefixMatch.hasValue())) ||
                        self.backendRefs.exists_one(b, has(b.filters) &&
                        b.filters.exists(f, f.?urlRewrite.?path.?replacePrefixMatch.hasValue())))))
    - {<<: *httpRouteVersion, name: v1beta1, storage: false}
