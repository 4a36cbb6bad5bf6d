// The CRDs of HelmChart and HelmChartConfig, with k3s' names and fields.
#include "helm_kinds.hpp"

#include "skiff/api/codec.hpp"

namespace skiff::helm {

using api::Value;

namespace {

// The properties that the specs of both kinds have, indented as they are there.
constexpr const char* kValuesProperties = R"(
              values: {type: object, x-kubernetes-preserve-unknown-fields: true,
                  description: "Values as an object; they override valuesContent."}
              valuesContent: {type: string, description: "Values as YAML text."}
              valuesSecrets:
                description: "Secrets with values; they override values and valuesContent, and later
                  entries override earlier ones."
                type: array
                items:
                  type: object
                  properties:
                    name: {type: string, description: "Name of a Secret in the same namespace."}
                    keys: {type: array, items: {type: string},
                        description: "Keys that hold values as YAML text; later keys take
                        precedence. Without keys, the Secret is not used."}
                    ignoreUpdates: {type: boolean,
                        description: "If true, the Secret may be missing, and changing it does not
                        upgrade the release. Defaults to false."})";

constexpr std::string_view kDefinitions[] = {R"(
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
            description: "The chart, its values and the settings of the Job."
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
              repoCAConfigMap:
                description: "ConfigMap with CA certificates (PEM) that verify the repository."
                type: object
                properties: &reference
                  name: {type: string, description: "Name of the object, in the same namespace."}
              targetNamespace: {type: string,
                  description: "Namespace of the release; defaults to the HelmChart's."}
              createNamespace: {type: boolean,
                  description: "Creates the target namespace if it is missing. Defaults to false."}
              takeOwnership: {type: boolean,
                  description: "Lets the release adopt existing objects that it does not own.
                  Defaults to false."}
              set:
                type: object
                description: "Individual values; they override all others."
                additionalProperties: {x-kubernetes-int-or-string: true, anyOf: [{type: integer},
                    {type: string}]})",
                                             kValuesProperties, R"(
              helmVersion: {type: string, description: "Only v3 is supported."}
              bootstrap: {type: boolean,
                  description: "Runs the Job on a control plane node's host network, even before the
                  node is ready, as a network plugin needs. Defaults to false."}
              driver: {type: string, enum: [secret, configmap],
                  description: "Kind of object in which Helm stores the release. Defaults to
                  secret."}
              jobImage: {type: string,
                  description: "Image that runs helm; defaults to --helm-job-image."}
              backOffLimit: {type: integer, format: int32,
                  description: "Number of retries before the Job fails. Defaults to 1000."}
              timeout: {type: string,
                  description: "Time limit for Helm operations, such as 300s or 10m. The default is
                  that of the Job's image."}
              failurePolicy: {type: string, enum: [abort, reinstall, retry],
                  description: "What the Job does with a failed release: reinstall (the default)
                  uninstalls and installs it, retry upgrades it again, and abort leaves it. If the
                  release may hold data, reinstall means retry."}
              serverSide: {type: string, enum: ["true", "false", auto],
                  description: "Whether Helm uses server-side apply. Defaults to auto, which lets
                  Helm choose."}
              forceConflicts: {type: boolean,
                  description: "Lets server-side apply overwrite fields of other managers. Defaults
                  to false."}
              authSecret:
                description: "Secret with the username and password for the repository."
                type: object
                properties: *reference
              authPassCredentials: {type: boolean,
                  description: "Also sends the credentials to hosts other than the repository's.
                  Defaults to false."}
              insecureSkipTLSVerify: {type: boolean,
                  description: "Skips verification of the repository's certificate. Defaults to
                  false."}
              plainHTTP: {type: boolean,
                  description: "Downloads the chart from a registry without TLS. Defaults to
                  false."}
              dockerRegistrySecret:
                description: "Secret whose key .dockerconfigjson has credentials for an OCI
                  registry."
                type: object
                properties: *reference
              podSecurityContext: {type: object, x-kubernetes-preserve-unknown-fields: true,
                  description: "Replaces the security context of the Job's pod, which by default
                  requires a non-root user and the RuntimeDefault seccomp profile."}
              securityContext: {type: object, x-kubernetes-preserve-unknown-fields: true,
                  description: "Replaces the security context of the Job's container, which by
                  default has a read-only root filesystem, no capabilities and no privilege
                  escalation."}
          status:
            description: "The state that the controller last reported."
            type: object
            properties:
              jobName: {type: string,
                  description: "Name of the Job that installs or upgrades the release."}
              conditions:
                description: "Whether the Job was created, and whether it has failed."
                type: array
                x-kubernetes-list-type: map
                x-kubernetes-list-map-keys: [type]
                items:
                  type: object
                  required: [type, status]
                  properties:
                    type: {type: string, description: "JobCreated or Failed."}
                    status: {type: string,
                        description: "Whether the condition holds (True or False)."}
                    reason: {type: string, description: "Short cause of the status."}
                    message: {type: string, description: "Details, such as why the Job failed."}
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
            description: "Settings that take precedence over the HelmChart's, except over its
              spec.set."
            type: object
            properties:)",
                                             kValuesProperties, R"(
              failurePolicy: {type: string, enum: [abort, reinstall, retry],
                  description: "If set, replaces the HelmChart's failurePolicy, which decides what
                  happens to a failed release."}
              serverSide: {type: string, enum: ["true", "false", auto],
                  description: "If set, replaces the HelmChart's serverSide, which selects
                  server-side apply."}
              forceConflicts: {type: boolean,
                  description: "If set, replaces the HelmChart's forceConflicts, which overwrites
                  fields of other managers."}
)"};

}  // namespace

std::vector<Value> helm_definitions() {
  std::string yaml;
  for (const std::string_view part : kDefinitions) yaml += part;
  return *api::parse_yaml_stream(yaml);
}

}  // namespace skiff::helm
