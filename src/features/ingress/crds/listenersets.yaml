- <<: *crd
  metadata: {name: listenersets.gateway.networking.k8s.io, annotations: *annotations}
  spec:
    <<: *namespaced
    names: {kind: ListenerSet, listKind: ListenerSetList, plural: listenersets, singular: listenerset,
            shortNames: [lset], categories: [gateway-api]}
    versions:
    - <<: *v1
      additionalPrinterColumns: [*acceptedColumn, *programmedColumn, *ageColumn]
      schema:
        openAPIV3Schema:
          description: Adds listeners to a Gateway. In a conflict, the Gateway's win, and then those of the older set.
          type: object
          required: [spec]
          properties:
            <<: *objectFields
            spec:
              description: The Gateway and the listeners to add to it.
              type: object
              required: [listeners, parentRef]
              properties:
                listeners: *listeners
                parentRef:
                  description: The Gateway, whose allowedListeners must allow this namespace.
                  type: object
                  required: [name]
                  properties: *gatewayRefFields
            status:
              <<: *status
              default: *pendingStatus
              properties: {conditions: *gatewayConditions, listeners: *listenerStatuses}
