# Enables the StorageVersionMigration API (KEP-4192). See docs/guides/manifests-and-helm.md#crd-storage-version-migration.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: storageversionmigrations.storagemigration.k8s.io
  annotations: {api-approved.kubernetes.io: "unapproved, stands in for the beta API of this name"}
spec:
  group: storagemigration.k8s.io
  scope: Cluster
  names: {plural: storageversionmigrations, kind: StorageVersionMigration}
  versions:
  - name: v1beta1
    served: true
    storage: true
    subresources: {status: {}}
    additionalPrinterColumns:
    - {name: Resource, type: string, jsonPath: .spec.resource.resource}
    - {name: Status, type: string, jsonPath: '.status.conditions[?(@.status=="True")].type'}
    schema:
      openAPIV3Schema:
        description: Rewrites all objects of a resource in the current storage version.
        type: object
        required: [spec]
        properties:
          spec:
            type: object
            required: [resource]
            x-kubernetes-validations: [{rule: self == oldSelf, message: field is immutable}]
            properties:
              resource:
                type: object
                required: [resource]
                properties:
                  group: {type: string, maxLength: 253}
                  resource: {type: string, minLength: 1, maxLength: 63, description: Plural name of the resource.}
          status:
            type: object
            properties:
              conditions:
                type: array
                items: {type: object, x-kubernetes-preserve-unknown-fields: true}
