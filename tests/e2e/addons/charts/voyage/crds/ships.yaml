apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: ships.voyage.example.com
spec:
  group: voyage.example.com
  scope: Namespaced
  names: {kind: Ship, plural: ships, singular: ship, shortNames: [sh]}
  versions:
    - name: v1
      served: true
      storage: true
      subresources: {status: {}}
      additionalPrinterColumns:
        - {name: Masts, type: integer, jsonPath: .spec.masts}
      schema:
        openAPIV3Schema:
          type: object
          required: [spec]
          properties:
            spec:
              type: object
              properties:
                masts: {type: integer, minimum: 1}
                colour: {type: string, default: white}
                cabins:
                  type: array
                  x-kubernetes-list-type: map
                  x-kubernetes-list-map-keys: [name]
                  items:
                    type: object
                    required: [name]
                    properties:
                      name: {type: string}
                      beds: {type: integer}
            status:
              type: object
              x-kubernetes-preserve-unknown-fields: true
