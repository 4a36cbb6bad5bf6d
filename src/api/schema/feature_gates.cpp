// The table of feature gates and of the API fields that they guard. tests/upstream/api_diff.py
// compares it with an upstream release.
#include "skiff/api/feature_gates.hpp"

#include <algorithm>
#include <map>
#include <set>

#include "skiff/api/version.hpp"

namespace skiff::api {
namespace {

struct FeatureGate {
  std::string_view name;
  bool enabled;
};

// Every gate that upstream has not locked, including those of features that skiff does not have.
constexpr FeatureGate kFeatureGates[] = {
    {"AllowDNSOnlyNodeCSR", false},
    {"AllowInsecureKubeletCertificateSigningRequests", false},
    {"AllowParsingUserUIDFromCertAuth", true},
    {"AllowServiceExternalIPs", true},
    {"AllowUnsafeMalformedObjectDeletion", false},
    {"APIResponseCompression", true},
    {"APIServerIdentity", true},
    {"APIServingWithRoutine", false},
    {"AuthorizePodWebsocketUpgradeCreatePermission", true},
    {"CBORServingAndStorage", false},
    {"ChangeContainerStatusOnKubeletRestart", false},
    {"ClearingNominatedNodeNameAfterBinding", true},
    {"CloudControllerManagerWatchBasedRoutesReconciliation", false},
    {"CloudControllerManagerWebhook", false},
    {"ClusterTrustBundle", false},
    {"ClusterTrustBundleProjection", false},
    {"ComponentFlagz", true},
    {"ComponentStatusz", true},
    {"ConcurrentWatchObjectDecode", false},
    {"ConstrainedImpersonation", true},
    {"ContainerCheckpoint", true},
    {"ContainerRestartRules", true},
    {"ContainerStopSignals", false},
    {"ContextualLogging", true},
    {"ControllerManagerReleaseLeaderElectionLockOnExit", false},
    {"CoordinatedLeaderElection", false},
    {"CPUCFSQuotaPeriod", true},
    {"CPUManagerPolicyAlphaOptions", false},
    {"CPUManagerPolicyBetaOptions", true},
    {"CRDObservedGenerationTracking", true},
    {"CRIListStreaming", false},
    {"CrossNamespaceVolumeDataSource", false},
    {"CSIVolumeHealth", false},
    {"DeclarativeValidationBeta", true},
    {"DeclarativeValidationTakeover", false},
    {"DeploymentReplicaSetTerminatingReplicas", true},
    {"DetectCacheInconsistency", true},
    {"DisableCPUQuotaWithExclusiveCPUs", true},
    {"DRAConsumableCapacity", true},
    {"DRADeviceBindingConditions", true},
    {"DRADeviceTaintRules", false},
    {"DRADeviceTaints", true},
    {"DRAExtendedResource", true},
    {"DRAListTypeAttributes", false},
    {"DRANodeAllocatableResources", false},
    {"DRAPartitionableDevices", true},
    {"DRAPrioritizedList", true},
    {"DRAResourceClaimDeviceStatus", true},
    {"DRAResourceClaimGranularStatusAuthorization", true},
    {"DRAResourcePoolStatus", false},
    {"DRASchedulerFilterTimeout", true},
    {"DRAWorkloadResourceClaims", false},
    {"EnvFiles", true},
    {"EventedPLEG", false},
    {"ExtendWebSocketsToKubelet", true},
    {"GangScheduling", false},
    {"GenericWorkload", false},
    {"GracefulNodeShutdown", true},
    {"GracefulNodeShutdownBasedOnPodPriority", true},
    {"HostnameOverride", true},
    {"HPAConfigurableTolerance", true},
    {"HPAScaleToZero", false},
    {"ImageVolumeWithDigest", false},
    {"InPlacePodLevelResourcesVerticalScaling", true},
    {"InPlacePodVerticalScalingExclusiveCPUs", false},
    {"InPlacePodVerticalScalingExclusiveMemory", false},
    {"InPlacePodVerticalScalingInitContainers", true},
    {"KMSv1", false},
    {"KubeletCrashLoopBackOffMax", true},
    {"KubeletEnsureSecretPulledImages", true},
    {"KubeletInUserNamespace", false},
    {"KubeletPodResourcesListUseActivePods", true},
    {"KubeletRegistrationGetOnExistsOnly", false},
    {"KubeletSeparateDiskGC", true},
    {"KubeletServiceAccountTokenForCredentialProviders", true},
    {"ListFromCacheSnapshot", true},
    {"LocalStorageCapacityIsolationFSQuotaMonitoring", false},
    {"LoggingAlphaOptions", false},
    {"LoggingBetaOptions", true},
    {"ManifestBasedAdmissionControlConfig", false},
    {"MatchLabelKeysInPodTopologySpread", true},
    {"MatchLabelKeysInPodTopologySpreadSelectorMerge", true},
    {"MaxUnavailableStatefulSet", false},
    {"MemoryQoS", false},
    {"MutablePodResourcesForSuspendedJobs", true},
    {"MutablePVNodeAffinity", false},
    {"MutableSchedulingDirectivesForSuspendedJobs", true},
    {"MutatingAdmissionPolicy", true},
    {"NativeHistograms", false},
    {"NodeDeclaredFeatures", true},
    {"NominatedNodeNameForExpectation", true},
    {"OpenAPIEnums", true},
    {"OpportunisticBatching", true},
    {"PersistentVolumeClaimUnusedSinceTime", false},
    {"PLEGOnDemandRelist", true},
    {"PodAndContainerStatsFromCRI", false},
    {"PodCertificateRequest", false},
    {"PodDeletionCost", true},
    {"PodLevelResourceManagers", false},
    {"PodLevelResources", true},
    {"PodLogsQuerySplitStreams", false},
    {"PodReadyToStartContainersCondition", true},
    {"PodsAPI", false},
    {"PodTopologyLabelsAdmission", true},
    {"PortForwardWebsockets", true},
    {"PreventStaticPodAPIReferences", true},
    {"QOSReserved", false},
    {"ReduceDefaultCrashLoopBackOffDecay", false},
    {"RelaxedServiceNameValidation", true},
    {"ReloadKubeletClientCAFile", true},
    {"ReloadKubeletServerCertificateFile", true},
    {"RemoteRequestHeaderUID", true},
    {"ResourceHealthStatus", true},
    {"ResourceHealthStatusMessage", true},
    {"RestartAllContainersOnContainerExits", true},
    {"RotateKubeletServerCertificate", true},
    {"RuntimeClassInImageCriAPI", false},
    {"SchedulerAsyncAPICalls", false},
    {"SchedulerAsyncPreemption", true},
    {"SchedulerPopFromBackoffQ", true},
    {"SELinuxMount", false},
    {"ServiceAccountNodeAudienceRestriction", true},
    {"ServiceCIDRStatusFieldWiping", true},
    {"ShardedListAndWatch", false},
    {"SizeBasedListCostEstimate", true},
    {"StaleControllerConsistencyDaemonSet", true},
    {"StaleControllerConsistencyJob", true},
    {"StaleControllerConsistencyReplicaSet", true},
    {"StaleControllerConsistencyStatefulSet", true},
    {"StatefulSetSemanticRevisionComparison", true},
    {"StorageCapacityScoring", false},
    {"StorageNamespaceIndex", true},
    {"StorageVersionAPI", false},
    {"StorageVersionHash", true},
    {"StorageVersionMigrator", false},
    {"StrictIPCIDRValidation", true},
    {"StructuredAuthenticationConfigurationEgressSelector", true},
    {"StructuredAuthenticationConfigurationJWKSMetrics", true},
    {"TaintTolerationComparisonOperators", false},
    {"TokenRequestServiceAccountUIDValidation", true},
    {"TopologyAwareWorkloadScheduling", false},
    {"TopologyManagerPolicyAlphaOptions", false},
    {"TopologyManagerPolicyBetaOptions", true},
    {"TranslateStreamCloseWebsocketRequests", true},
    {"UnauthenticatedHTTP2DOSMitigation", true},
    {"UnknownVersionInteroperabilityProxy", true},
    {"UserNamespacesHostNetworkSupport", false},
    {"VolumeLimitScaling", false},
    {"WatchCacheInitializationPostStartHook", true},
    {"WatchList", true},
    {"WindowsCPUAndMemoryAffinity", false},
    {"WindowsGracefulNodeShutdown", true},
    {"WindowsHostNetwork", false},
    {"WorkloadAwarePreemption", false},
    {"WorkloadWithJob", false},
};

struct GatedField {
  std::string_view gate;  // empty if the feature was removed
  std::string_view type;  // OpenAPI definition name, after "io.k8s.api."
  std::string_view field;
};

constexpr GatedField kGatedFields[] = {
    {"ClusterTrustBundleProjection", "core.v1.VolumeProjection", "clusterTrustBundle"},
    {"ContainerStopSignals", "core.v1.Lifecycle", "stopSignal"},
    {"ContainerStopSignals", "core.v1.ContainerStatus", "stopSignal"},
    {"CoordinatedLeaderElection", "coordination.v1.LeaseSpec", "strategy"},
    {"CoordinatedLeaderElection", "coordination.v1.LeaseSpec", "preferredHolder"},
    {"DRAListTypeAttributes", "resource.v1.DeviceAttribute", "ints"},
    {"DRAListTypeAttributes", "resource.v1.DeviceAttribute", "bools"},
    {"DRAListTypeAttributes", "resource.v1.DeviceAttribute", "strings"},
    {"DRAListTypeAttributes", "resource.v1.DeviceAttribute", "versions"},
    {"DRANodeAllocatableResources", "resource.v1.Device", "nodeAllocatableResourceMappings"},
    {"DRANodeAllocatableResources", "core.v1.PodStatus", "nodeAllocatableResourceClaimStatuses"},
    {"GenericWorkload", "core.v1.PodSpec", "schedulingGroup"},
    {"ImageVolumeWithDigest", "core.v1.VolumeMountStatus", "volumeStatus"},
    {"MaxUnavailableStatefulSet", "apps.v1.RollingUpdateStatefulSetStrategy", "maxUnavailable"},
    {"PodCertificateRequest", "core.v1.VolumeProjection", "podCertificate"},
    {"VolumeLimitScaling", "storage.v1.CSIDriverSpec", "preventPodSchedulingIfMissing"},
    {"", "core.v1.NodeSpec", "configSource"},
    {"", "core.v1.NodeStatus", "config"},
    {"", "discovery.v1.Endpoint", "deprecatedTopology"},
};

class DisabledFields {
 public:
  DisabledFields() {
    for (const GatedField& row : kGatedFields) {
      const Type* type = find_type("io.k8s.api." + std::string(row.type));
      SKIFF_ENSURE(type && type->field(row.field), "a gated field is not in the schema");
      if (!row.gate.empty() && feature_enabled(row.gate)) continue;
      rows_.emplace(type->field(row.field), &row);
      paths_[type].insert(type->field(row.field));
    }
    for (bool grew = true; grew;) {
      grew = false;
      for (const Type* type : types()) {
        for (const Field& field : type->fields)
          if (paths_.contains(field.type) && paths_[type].insert(&field).second) grew = true;
      }
    }
  }

  const GatedField* find(const Field& field) const {
    const auto found = rows_.find(&field);
    return found == rows_.end() ? nullptr : found->second;
  }

  // Calls `found(field, holder)` for each disabled field that is set in `object` or below it.
  template <class Object, class Found>
  void visit(const Type& type, Object& object, const Found& found) const {
    const auto paths = paths_.find(&type);
    if (paths == paths_.end()) return;
    for (const Field* field : paths->second) {
      Object* value = object.find(field->name);
      if (!value || value->is_null()) continue;
      if (find(*field)) {
        found(*field, object);
      } else if (field->kind == Kind::object) {
        visit(*field->type, *value, found);
      } else if constexpr (std::is_const_v<Object>) {
        for (const Value& item : value->items()) visit(*field->type, item, found);
        for (const Member& m : value->members()) visit(*field->type, m.value, found);
      } else if (value->is_array()) {
        for (Value& item : value->mutable_items()) visit(*field->type, item, found);
      } else if (value->is_object()) {
        for (Member& m : value->mutable_members()) visit(*field->type, m.value, found);
      }
    }
  }

 private:
  std::map<const Field*, const GatedField*> rows_;
  // The fields of each type that are disabled or contain a disabled field.
  std::map<const Type*, std::set<const Field*>> paths_;
};

const DisabledFields& disabled_fields() {
  static const DisabledFields fields;
  return fields;
}

std::string dropped_warning(const GatedField& row) {
  const std::string reason = row.gate.empty()
                                 ? "its feature was removed from Kubernetes"
                                 : "the feature gate " + std::string(row.gate) +
                                       " is disabled in Kubernetes " + release().text();
  return std::string(row.type.substr(row.type.rfind('.') + 1)) + "." + std::string(row.field) +
         " was dropped: " + reason;
}

}  // namespace

std::optional<bool> find_feature_gate(std::string_view name) {
  const auto* gate = std::ranges::find(kFeatureGates, name, &FeatureGate::name);
  return gate == std::end(kFeatureGates) ? std::nullopt : std::optional(gate->enabled);
}

bool feature_enabled(std::string_view name) {
  const std::optional<bool> enabled = find_feature_gate(name);
  SKIFF_ENSURE(enabled.has_value(), "a feature gate is not in the table");
  return *enabled;
}

bool is_disabled(const Field& field) { return disabled_fields().find(field) != nullptr; }

std::vector<std::string> drop_disabled_fields(const Type& type, Value& doc, const Value* old) {
  const DisabledFields& disabled = disabled_fields();
  std::set<const Field*> to_drop;
  disabled.visit(type, std::as_const(doc),
                 [&](const Field& field, const Value&) { to_drop.insert(&field); });
  if (old && !to_drop.empty())
    disabled.visit(type, *old, [&](const Field& field, const Value&) { to_drop.erase(&field); });
  if (to_drop.empty()) return {};
  disabled.visit(type, doc, [&](const Field& field, Value& parent) {
    if (to_drop.contains(&field)) parent.erase(field.name);
  });
  std::vector<std::string> warnings;
  for (const Field* field : to_drop) warnings.push_back(dropped_warning(*disabled.find(*field)));
  return warnings;
}

}  // namespace skiff::api
