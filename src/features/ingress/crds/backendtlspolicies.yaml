- <<: *crd
  metadata:
    name: backendtlspolicies.gateway.networking.k8s.io
    annotations: *annotations
    labels: {gateway.networking.k8s.io/policy: Direct}
  spec:
    <<: *namespaced
    names: {kind: BackendTLSPolicy, listKind: BackendTLSPolicyList, plural: backendtlspolicies,
            singular: backendtlspolicy, shortNames: [btlspolicy], categories: [gateway-api]}
    versions:
    - <<: *v1
      additionalPrinterColumns: [*ageColumn]
      schema:
        openAPIV3Schema:
          description: Makes Gateways connect to Services over TLS, and verify their certificates.
          type: object
          required: [spec]
          properties:
            <<: *objectFields
            spec:
              description: The Services, and how to verify them.
              type: object
              required: [targetRefs, validation]
              properties:
                options:
                  <<: *options
                  description: Settings for a particular controller. skiff sends no requests to the Services if any is set.
                targetRefs:
                  <<: *list
                  description: Services in this namespace. A policy for one port takes precedence, and then the older one.
                  minItems: 1
                  maxItems: 16
                  items:
                    <<: *localRef
                    properties:
                      <<: *localRefFields
                      sectionName: {<<: *subdomain, description: Name of a port of the Service. Defaults to all ports.}
                  x-kubernetes-validations:
                  - message: references to the same target must each have a different sectionName
                    rule: >-
                      self.all(a, self.exists_one(b, a.name == b.name && a.kind == b.kind && a.group == b.group &&
                      (!has(a.sectionName) || !has(b.sectionName) || a.sectionName == b.sectionName)))
                validation:
                  description: What the certificate of a backend must satisfy.
                  type: object
                  required: [hostname]
                  properties:
                    hostname: {<<: *subdomain, description: 'The SNI name to send, which the certificate must have.'}
                    caCertificateRefs:
                      <<: *list
                      description: ConfigMaps with the trusted CAs in the key ca.crt.
                      maxItems: 8
                      items: *localRef
                    wellKnownCACertificates:
                      <<: *text253
                      description: A named set of CAs, such as System. skiff sends no requests to the Services if it is set.
                      pattern: ^(System|([a-z0-9]([-a-z0-9]*[a-z0-9])?(\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*/([A-Za-z0-9][-A-Za-z0-9_.]{0,61})?[A-Za-z0-9]))$
                    subjectAltNames:
                      <<: *list
                      description: Names to verify instead of hostname. skiff sends no requests to the Services if any is set.
                      maxItems: 5
                      items:
                        type: object
                        required: [type]
                        properties:
                          type: {description: Whether hostname or uri applies., type: string, enum: [Hostname, URI]}
                          hostname: {<<: *hostname, description: A DNS name in the certificate.}
                          uri:
                            <<: *text253
                            description: A URI in the certificate, such as a SPIFFE ID.
                            pattern: ^(([^:/?#]+):)(//([^/?#]*))([^?#]*)(\?([^#]*))?(#(.*))?
                        x-kubernetes-validations:
                        - message: a name must have the field that its type names, and not the other
                          rule: has(self.uri) == (self.type == 'URI') && has(self.uri) != has(self.hostname)
                  x-kubernetes-validations:
                  - message: exactly one of caCertificateRefs and wellKnownCACertificates is required
                    rule: (has(self.caCertificateRefs) && size(self.caCertificateRefs) > 0) != has(self.wellKnownCACertificates)
            status:
              <<: *status
              required: [ancestors]
              properties:
                ancestors:
                  <<: *list
                  description: The state of the policy for each Gateway whose routes use one of the Services.
                  maxItems: 16
                  items:
                    type: object
                    required: [ancestorRef, conditions, controllerName]
                    properties:
                      <<: *controllerEntryFields
                      ancestorRef: {<<: *parentRef, description: The Gateway that this state belongs to.}
