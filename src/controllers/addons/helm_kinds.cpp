// The CRDs of HelmChart and HelmChartConfig, with k3s' names and fields.
#include "addons/helm_kinds.hpp"

namespace skiff::controllers {
namespace {

constexpr const char* kDefinitions = R"(
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: helmcharts.helm.cattle.io}
spec:
  group: helm.cattle.io
  scope: Namespaced
  names: {plural: helmcharts, singular: helmchart, kind: HelmChart, listKind: HelmChartList,
      shortNames: [hc]}
  versions:
  - name: v1
    served: true
    storage: true
    subresources: {status: {}}
    additionalPrinterColumns:
    - {name: Repo, type: string, jsonPath: .spec.repo}
    - {name: Chart, type: string, jsonPath: .spec.chart}
    - {name: Version, type: string, jsonPath: .spec.version}
    - {name: TargetNamespace, type: string, jsonPath: .spec.targetNamespace}
    - {name: Bootstrap, type: boolean, jsonPath: .spec.bootstrap}
    - {name: Failed, type: string, jsonPath: '.status.conditions[?(@.type=="Failed")].status'}
    - {name: Job, type: string, jsonPath: .status.jobName, priority: 10}
    schema:
      openAPIV3Schema:
        description: A Helm release that is installed, upgraded and uninstalled by a Job.
        type: object
        properties:
          spec:
            type: object
            properties:
              chart: {type: string, description: "Name in the repository, or URL of the archive."}
              chartContent: {type: string,
                  description: "The archive itself, in base64; takes the place of chart."}
              version: {type: string,
                  description: "Version in the repository; the newest when empty."}
              repo: {type: string, description: "URL of the repository."}
              repoCA: {type: string,
                  description: "CA bundle (PEM) that verifies the repository."}
              repoCAConfigMap: &reference {type: object, properties: {name: {type: string}}}
              targetNamespace: {type: string,
                  description: "Namespace of the release; defaults to the HelmChart's."}
              createNamespace: {type: boolean}
              takeOwnership: {type: boolean}
              set:
                type: object
                description: "Individual values; they override all others."
                additionalProperties: {x-kubernetes-int-or-string: true, anyOf: [{type: integer},
                    {type: string}]}
              values: {type: object, x-kubernetes-preserve-unknown-fields: true}
              valuesContent: {type: string, description: "Values as YAML text."}
              valuesSecrets:
                type: array
                items:
                  type: object
                  properties:
                    name: {type: string}
                    keys: {type: array, items: {type: string}}
                    ignoreUpdates: {type: boolean}
              helmVersion: {type: string, description: "Only v3 is supported."}
              bootstrap: {type: boolean, description: "Needed before nodes are ready."}
              driver: {type: string, enum: [secret, configmap]}
              jobImage: {type: string,
                  description: "Image that runs helm; defaults to --helm-job-image."}
              backOffLimit: {type: integer, format: int32}
              timeout: {type: string}
              failurePolicy: {type: string, enum: [abort, reinstall, retry]}
              serverSide: {type: string, enum: ["true", "false", auto]}
              forceConflicts: {type: boolean}
              authSecret: *reference
              authPassCredentials: {type: boolean}
              insecureSkipTLSVerify: {type: boolean}
              plainHTTP: {type: boolean}
              dockerRegistrySecret: *reference
              podSecurityContext: {type: object, x-kubernetes-preserve-unknown-fields: true}
              securityContext: {type: object, x-kubernetes-preserve-unknown-fields: true}
          status:
            type: object
            properties:
              jobName: {type: string}
              conditions:
                type: array
                x-kubernetes-list-type: map
                x-kubernetes-list-map-keys: [type]
                items:
                  type: object
                  required: [type, status]
                  properties:
                    type: {type: string}
                    status: {type: string}
                    reason: {type: string}
                    message: {type: string}
---
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: helmchartconfigs.helm.cattle.io}
spec:
  group: helm.cattle.io
  scope: Namespaced
  names:
    plural: helmchartconfigs
    singular: helmchartconfig
    kind: HelmChartConfig
    listKind: HelmChartConfigList
    shortNames: [hcc]
  versions:
  - name: v1
    served: true
    storage: true
    schema:
      openAPIV3Schema:
        description: Overrides values of the HelmChart of the same name.
        type: object
        properties:
          spec:
            type: object
            properties:
              values: {type: object, x-kubernetes-preserve-unknown-fields: true}
              valuesContent: {type: string}
              valuesSecrets:
                type: array
                items:
                  type: object
                  properties:
                    name: {type: string}
                    keys: {type: array, items: {type: string}}
                    ignoreUpdates: {type: boolean}
              failurePolicy: {type: string, enum: [abort, reinstall, retry]}
              serverSide: {type: string, enum: ["true", "false", auto]}
              forceConflicts: {type: boolean}
)";

}  // namespace

std::vector<Value> helm_definitions() { return *api::parse_yaml_stream(kDefinitions); }

}  // namespace skiff::controllers
