// The fields of Kubernetes' configuration files, as of 1.36. Durations are strings.
#include "skiff/api/config_formats.hpp"

namespace skiff::api {
namespace {

constexpr std::string_view kAbacPolicyShape = R"(
$lenient: true
apiVersion: string
kind: string
$when:
  apiVersion:
    abac.authorization.kubernetes.io/v1beta1:
      spec: {user: string, group: string, readonly: bool, apiGroup: string, resource: string,
             namespace: string, nonResourcePath: string}
    abac.authorization.kubernetes.io/v0: &unversioned
      {user: string, group: string, readonly: bool, resource: string, namespace: string}
    "": *unversioned
)";

constexpr std::string_view kAdmissionShape = R"(
apiVersion: is apiserver.config.k8s.io/v1 apiserver.k8s.io/v1alpha1
kind: is AdmissionConfiguration
$when:
  kind:
    "": {podNodeSelectorPluginConfig: {$each: string}}
plugins:
- name: string
  path: string
  configuration: any
  $when:
    name:
      EventRateLimit:
        configuration:
          $lenient: true
          apiVersion: is eventratelimit.admission.k8s.io/v1alpha1
          kind: is Configuration
          limits: [{type: string, qps: int, burst: int, cacheSize: int}]
      MutatingAdmissionWebhook: &webhook
        configuration:
          apiVersion: is apiserver.config.k8s.io/v1 apiserver.config.k8s.io/v1alpha1
          kind: is WebhookAdmissionConfiguration WebhookAdmission
          kubeConfigFile: string
          staticManifestsDir: string
      PodNodeSelector:
        configuration: {$lenient: true, podNodeSelectorPluginConfig: {$each: string}}
      PodSecurity:
        configuration:
          apiVersion: is pod-security.admission.config.k8s.io/v1
            pod-security.admission.config.k8s.io/v1beta1
            pod-security.admission.config.k8s.io/v1alpha1
          kind: is PodSecurityConfiguration
          defaults: {enforce: string, enforce-version: string, audit: string,
                     audit-version: string, warn: string, warn-version: string}
          exemptions: {usernames: [string], namespaces: [string], runtimeClasses: [string]}
      PodTolerationRestriction:
        configuration:
          $lenient: true
          apiVersion: is podtolerationrestriction.admission.k8s.io/v1alpha1
          kind: is Configuration
          default: &tolerations
          - {key: string, operator: string, value: string, effect: string, tolerationSeconds: int}
          whitelist: *tolerations
      ResourceQuota:
        configuration:
          apiVersion: is apiserver.config.k8s.io/v1 resourcequota.admission.k8s.io/v1beta1
            resourcequota.admission.k8s.io/v1alpha1
          kind: is ResourceQuotaConfiguration Configuration
          limitedResources:
          - apiGroup: string
            resource: string
            matchContains: [string]
            matchScopes: [{scopeName: string, operator: string, values: [string]}]
      ValidatingAdmissionWebhook: *webhook
)";

constexpr std::string_view kAuditPolicyShape = R"(
$lenient: true
apiVersion: string
kind: string
metadata: any
omitStages: [string]
omitManagedFields: bool
rules:
- level: string
  users: [string]
  userGroups: [string]
  verbs: [string]
  resources: [{group: string, resources: [string], resourceNames: [string]}]
  namespaces: [string]
  nonResourceURLs: [string]
  omitStages: [string]
  omitManagedFields: bool
)";

constexpr std::string_view kAuthenticationShape = R"(
apiVersion: is apiserver.config.k8s.io/v1 apiserver.config.k8s.io/v1beta1
  apiserver.config.k8s.io/v1alpha1
kind: is AuthenticationConfiguration
anonymous: {enabled: bool, conditions: [{path: string}]}
jwt:
- issuer: {url: string, discoveryURL: string, certificateAuthority: string, audiences: [string],
           audienceMatchPolicy: string, egressSelectorType: string}
  claimValidationRules:
  - {claim: string, requiredValue: string, expression: string, message: string}
  claimMappings:
    username: {claim: string, prefix: string, expression: string}
    groups: {claim: string, prefix: string, expression: string}
    uid: {claim: string, expression: string}
    extra: [{key: string, valueExpression: string}]
  userValidationRules: [{expression: string, message: string}]
)";

constexpr std::string_view kAuthorizationShape = R"(
apiVersion: is apiserver.config.k8s.io/v1 apiserver.config.k8s.io/v1beta1
  apiserver.config.k8s.io/v1alpha1
kind: is AuthorizationConfiguration
authorizers:
- type: string
  name: string
  webhook:
    authorizedTTL: string
    cacheAuthorizedRequests: bool
    unauthorizedTTL: string
    cacheUnauthorizedRequests: bool
    timeout: string
    subjectAccessReviewVersion: string
    matchConditionSubjectAccessReviewVersion: string
    failurePolicy: string
    connectionInfo: {type: string, kubeConfigFile: string}
    matchConditions: [{expression: string}]
)";

constexpr std::string_view kCredentialProviderShape = R"(
apiVersion: string
kind: string
providers:
- name: string
  matchImages: [string]
  defaultCacheDuration: string
  apiVersion: string
  args: [string]
  env: [{name: string, value: string}]
  tokenAttributes:
    serviceAccountTokenAudience: string
    cacheType: string
    requireServiceAccount: bool
    requiredServiceAccountAnnotationKeys: [string]
    optionalServiceAccountAnnotationKeys: [string]
)";

constexpr std::string_view kEncryptionShape = R"(
apiVersion: string
kind: string
resources:
- resources: [string]
  providers:
  - aescbc: &cipher {keys: [{name: string, secret: string}]}
    aesgcm: *cipher
    secretbox: *cipher
    identity: {}
    kms: {apiVersion: string, name: string, cachesize: int, endpoint: string, timeout: string}
)";

// skiff up writes the fields of skiff.io.
constexpr std::string_view kKubeletShape = R"({
  $lenient: true, apiVersion: string, kind: string,
  skiff.io/capacity: {$each: string}, skiff.io/sharedPaths: any,
  address: string, allowedUnsafeSysctls: [string], cgroupDriver: string, cgroupRoot: string,
  cgroupsPerQOS: bool, clusterDNS: [string], clusterDomain: string,
  configMapAndSecretChangeDetectionStrategy: string, containerLogMaxFiles: int,
  containerLogMaxSize: string, containerLogMaxWorkers: int, containerLogMonitorInterval: string,
  containerRuntimeEndpoint: string, contentType: string, cpuCFSQuota: bool,
  cpuCFSQuotaPeriod: string, cpuManagerPolicy: string, cpuManagerPolicyOptions: {$each: string},
  cpuManagerReconcilePeriod: string, enableContentionProfiling: bool,
  enableControllerAttachDetach: bool, enableDebugFlagsHandler: bool, enableDebuggingHandlers: bool,
  enableProfilingHandler: bool, enableServer: bool, enableSystemLogHandler: bool,
  enableSystemLogQuery: bool, enforceNodeAllocatable: [string], eventBurst: int,
  eventRecordQPS: int, evictionHard: {$each: string}, evictionMaxPodGracePeriod: int,
  evictionMinimumReclaim: {$each: string}, evictionPressureTransitionPeriod: string,
  evictionSoft: {$each: string}, evictionSoftGracePeriod: {$each: string}, failCgroupV1: bool,
  failSwapOn: bool, fileCheckFrequency: string, hairpinMode: string, healthzBindAddress: string,
  healthzPort: int, httpCheckFrequency: string, imageGCHighThresholdPercent: int,
  imageGCLowThresholdPercent: int, imageMaximumGCAge: string, imageMinimumGCAge: string,
  imagePullCredentialsVerificationPolicy: string, imageServiceEndpoint: string,
  iptablesDropBit: int, iptablesMasqueradeBit: int, kernelMemcgNotification: bool,
  kubeAPIBurst: int, kubeAPIQPS: int, kubeReserved: {$each: string}, kubeReservedCgroup: string,
  kubeletCgroups: string, localStorageCapacityIsolation: bool, makeIPTablesUtilChains: bool,
  maxOpenFiles: int, maxParallelImagePulls: int, maxPods: int, memoryManagerPolicy: string,
  memoryReservationPolicy: string, memoryThrottlingFactor: number,
  mergeDefaultEvictionSettings: bool, nodeLeaseDurationSeconds: int, nodeStatusMaxImages: int,
  nodeStatusReportFrequency: string, nodeStatusUpdateFrequency: string, oomScoreAdj: int,
  podCIDR: string, podLogsDir: string, podPidsLimit: int, podsPerCore: int, port: int,
  preloadedImagesVerificationAllowlist: [string], protectKernelDefaults: bool, providerID: string,
  qosReserved: {$each: string}, readOnlyPort: int, registerNode: bool, registryBurst: int,
  registryPullQPS: int, reservedSystemCPUs: string, resolvConf: string, rotateCertificates: bool,
  runOnce: bool, runtimeRequestTimeout: string, seccompDefault: bool, serializeImagePulls: bool,
  serverTLSBootstrap: bool, showHiddenMetricsForVersion: string, shutdownGracePeriod: string,
  shutdownGracePeriodCriticalPods: string, singleProcessOOMKill: bool, staticPodPath: string,
  staticPodURL: string, streamingConnectionIdleTimeout: string, syncFrequency: string,
  systemCgroups: string, systemReserved: {$each: string}, systemReservedCgroup: string,
  tlsCertFile: string, tlsCipherSuites: [string], tlsCurvePreferences: [int], tlsMinVersion: string,
  tlsPrivateKeyFile: string, topologyManagerPolicy: string,
  topologyManagerPolicyOptions: {$each: string}, topologyManagerScope: string,
  volumePluginDir: string, volumeStatsAggPeriod: string,
  authentication: {x509: {clientCAFile: string}, webhook: {enabled: bool, cacheTTL: string},
                   anonymous: {enabled: bool}},
  authorization: {mode: string,
                  webhook: {cacheAuthorizedTTL: string, cacheUnauthorizedTTL: string}},
  crashLoopBackOff: {maxContainerRestartPeriod: string},
  featureGates: {$each: bool},
  logging: {format: string, flushFrequency: text, verbosity: int,
            vmodule: [{filePattern: string, verbosity: int}],
            options: {text: &routing {splitStream: bool, infoBufferSize: text}, json: *routing}},
  memorySwap: {swapBehavior: string},
  registerWithTaints: [{key: string, value: string, effect: string, timeAdded: string}],
  reservedMemory: [{numaNode: int, limits: {$each: text}}],
  shutdownGracePeriodByPodPriority: [{priority: int, shutdownGracePeriodSeconds: int}],
  staticPodURLHeader: {$each: [string]},
  tracing: {endpoint: string, samplingRatePerMillion: int},
  userNamespaces: {idsPerPod: int}
})";

constexpr std::string_view kSchedulerShape = R"(
apiVersion: string
kind: string
parallelism: int
leaderElection: {leaderElect: bool, leaseDuration: string, renewDeadline: string,
                 retryPeriod: string, resourceLock: string, resourceName: string,
                 resourceNamespace: string}
clientConnection: {kubeconfig: string, acceptContentTypes: string, contentType: string,
                   qps: number, burst: int}
enableProfiling: bool
enableContentionProfiling: bool
percentageOfNodesToScore: int
podInitialBackoffSeconds: int
podMaxBackoffSeconds: int
delayCacheUntilActive: bool
extenders:
- {urlPrefix: string, filterVerb: string, preemptVerb: string, prioritizeVerb: string,
   bindVerb: string, weight: int, enableHTTPS: bool, httpTimeout: string, nodeCacheCapable: bool,
   ignorable: bool, managedResources: [{name: string, ignoredByScheduler: bool}],
   tlsConfig: {insecure: bool, serverName: string, certFile: string, keyFile: string,
               caFile: string, certData: string, keyData: string, caData: string}}
profiles:
- schedulerName: string
  percentageOfNodesToScore: int
  plugins: {multiPoint: &set {enabled: &named [{name: string, weight: int}], disabled: *named},
            preEnqueue: *set, queueSort: *set, preFilter: *set, filter: *set, postFilter: *set,
            preScore: *set, score: *set, reserve: *set, permit: *set, preBind: *set, bind: *set,
            postBind: *set, placementGenerate: *set, placementScore: *set}
  pluginConfig:
  - name: string
    args: any
    $when:
      name:
        DefaultPreemption:
          args:
            <<: &typed {apiVersion: string, kind: string}
            minCandidateNodesPercentage: int
            minCandidateNodesAbsolute: int
        DynamicResources:
          args: {<<: *typed, filterTimeout: string, bindingTimeout: string}
        InterPodAffinity:
          args: {<<: *typed, hardPodAffinityWeight: int, ignorePreferredTermsOfExistingPods: bool}
        NodeAffinity:
          args:
            <<: *typed
            addedAffinity:
              requiredDuringSchedulingIgnoredDuringExecution:
                nodeSelectorTerms:
                - &term
                  matchExpressions: &expressions [{key: string, operator: string, values: [string]}]
                  matchFields: *expressions
              preferredDuringSchedulingIgnoredDuringExecution: [{weight: int, preference: *term}]
        NodeResourcesBalancedAllocation:
          args: {<<: *typed, resources: *named}
        NodeResourcesFit:
          args:
            <<: *typed
            ignoredResources: [string]
            ignoredResourceGroups: [string]
            scoringStrategy:
              type: string
              resources: *named
              requestedToCapacityRatio: {shape: &points [{utilization: int, score: int}]}
        PodTopologySpread:
          args:
            <<: *typed
            defaultingType: string
            defaultConstraints:
            - {maxSkew: int, topologyKey: string, whenUnsatisfiable: string, minDomains: int,
               nodeAffinityPolicy: string, nodeTaintsPolicy: string, matchLabelKeys: [string],
               labelSelector: {matchLabels: {$each: string}, matchExpressions: *expressions}}
        VolumeBinding:
          args: {<<: *typed, bindTimeoutSeconds: int, shape: *points}
)";

}  // namespace

ConfigFormat abac_policy_format() { return ConfigFormat::parse(kAbacPolicyShape); }
ConfigFormat admission_format() { return ConfigFormat::parse(kAdmissionShape); }
ConfigFormat audit_policy_format() { return ConfigFormat::parse(kAuditPolicyShape); }
ConfigFormat authentication_format() { return ConfigFormat::parse(kAuthenticationShape); }
ConfigFormat authorization_format() { return ConfigFormat::parse(kAuthorizationShape); }
ConfigFormat credential_provider_format() { return ConfigFormat::parse(kCredentialProviderShape); }
ConfigFormat encryption_format() { return ConfigFormat::parse(kEncryptionShape); }
ConfigFormat kubelet_format() { return ConfigFormat::parse(kKubeletShape); }
ConfigFormat scheduler_format() { return ConfigFormat::parse(kSchedulerShape); }

ConfigFormat admission_plugin_format(std::string_view plugin) {
  const ConfigFormat admission = admission_format();
  const Value& entry = admission.shape["plugins"].items().front();
  const Value* own = entry["$when"]["name"].find(plugin);
  return {(own != nullptr ? *own : entry)["configuration"]};
}

}  // namespace skiff::api
