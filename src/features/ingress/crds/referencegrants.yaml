# Installed if the cluster has none. Written from the Gateway API's reference (gateway-api.sigs.k8s.io/reference/spec),
# standard channel. The descriptions are the text of `kubectl explain`, and say what skiff does.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: referencegrants.gateway.networking.k8s.io
  annotations:
    api-approved.kubernetes.io: https://github.com/kubernetes-sigs/gateway-api
    gateway.networking.k8s.io/bundle-version: v1.4.0
    gateway.networking.k8s.io/channel: standard
spec:
  group: gateway.networking.k8s.io
  names:
    plural: referencegrants
    singular: referencegrant
    shortNames: [refgrant]
    kind: ReferenceGrant
    listKind: ReferenceGrantList
    categories: [gateway-api]
  scope: Namespaced
  versions:
  - name: v1beta1
    served: true
    storage: true
    schema:
      openAPIV3Schema:
        description: Lets Gateways and routes in other namespaces refer to objects in this namespace.
        type: object
        properties:
          apiVersion: {type: string}
          kind: {type: string}
          metadata: {type: object}
          spec:
            description: Every entry of from may refer to every entry of to.
            type: object
            required: [from, to]
            properties:
              from:
                description: The objects that may make references, by kind and namespace.
                type: array
                maxItems: 16
                minItems: 1
                items:
                  type: object
                  required: [group, kind, namespace]
                  properties:
                    group:
                      description: API group of the referring objects, such as gateway.networking.k8s.io.
                      type: string
                      maxLength: 253
                      pattern: ^$|^[a-z0-9]([-a-z0-9]*[a-z0-9])?(\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*$
                    kind:
                      description: Kind of the referring objects, such as HTTPRoute or Gateway.
                      type: string
                      maxLength: 63
                      minLength: 1
                      pattern: ^[a-zA-Z]([-a-zA-Z0-9]*[a-zA-Z0-9])?$
                    namespace:
                      description: Namespace of the referring objects.
                      type: string
                      maxLength: 63
                      minLength: 1
                      pattern: ^[a-z0-9]([-a-z0-9]*[a-z0-9])?$
                x-kubernetes-list-type: atomic
              to:
                description: The objects in this namespace that may be referred to, such as Services or Secrets.
                type: array
                maxItems: 16
                minItems: 1
                items:
                  type: object
                  required: [group, kind]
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
                      description: Limits the grant to the object of this name. Defaults to all objects of the kind.
                      type: string
                      maxLength: 253
                      minLength: 1
                x-kubernetes-list-type: atomic
    additionalPrinterColumns:
    - {name: Age, type: date, jsonPath: .metadata.creationTimestamp}
