// Registers and starts the built-in controllers (upstream: kube-controller-manager).
#include "skiff/controlplane/controllers/controllers.hpp"

#include "controller.hpp"
#include "skiff/lib/base/supervisor.hpp"

namespace skiff::controllers {
namespace {

struct BuiltinController {
  std::string_view name;
  std::string_view account;  // in kube-system; has the role system:controller:ACCOUNT
  ControllerFactory* make;
  std::string_view event_source = {};  // unless it is NAME-controller
};

// In the order in which they start.
constexpr BuiltinController kControllers[] = {
    {"apiservice-availability", "apiservice-controller", make_api_service_availability},
    {"apiservice-registration", "apiservice-controller", make_api_service_registration},
    {"attachdetach", "attachdetach-controller", make_attach_detach},
    {"bootstrapsigner", "bootstrap-signer", make_bootstrap_signer},
    {"cluster-dns", "cluster-dns-controller", make_cluster_dns},
    {"clusterrole-aggregation", "clusterrole-aggregation-controller",
     make_cluster_role_aggregation},
    {"clustertrustbundle-publisher", "kube-apiserver-serving-clustertrustbundle-publisher",
     make_trust_bundle_publisher},
    {"cronjob", "cronjob-controller", make_cron_job},
    {"csrapproving", "certificate-controller", make_certificate_approver},
    {"csrcleaner", "certificate-controller", make_certificate_cleaner},
    {"csrsigning", "certificate-controller", make_certificate_signer},
    {"customresourcedefinition", "customresourcedefinition-controller",
     make_custom_resource_definition},
    // Marks a pod on a newly tainted node before its DaemonSet deletes it.
    {"taint-eviction", "node-controller", make_taint_eviction},
    {"daemonset", "daemon-set-controller", make_daemon_set},
    {"deployment", "deployment-controller", make_deployment},
    {"device-taint-eviction", "device-taint-eviction-controller", make_device_taint_eviction},
    {"disruption", "disruption-controller", make_disruption, "controllermanager"},
    {"endpoints", "endpoint-controller", make_endpoints, "endpoint-controller"},
    {"endpointslice", "endpointslice-controller", make_endpoint_slice, "endpoint-slice-controller"},
    {"endpointslicemirroring", "endpointslicemirroring-controller", make_endpoint_slice_mirroring,
     "endpoint-slice-mirroring-controller"},
    {"ephemeral-volume", "ephemeral-volume-controller", make_ephemeral_volume, "ephemeral_volume"},
    {"flowcontrol", "flow-control-controller", make_flow_control},
    {"garbagecollector", "generic-garbage-collector", make_garbage_collector,
     "garbage-collector-controller"},
    {"horizontalpodautoscaler", "horizontal-pod-autoscaler", make_autoscaler,
     "horizontal-pod-autoscaler"},
    {"job", "job-controller", make_job},
    {"local-path", "persistent-volume-binder", make_local_path},
    {"lost-dependency", "generic-garbage-collector", make_lost_dependency},
    {"namespace", "namespace-controller", make_namespace},
    {"nodeipam", "node-controller", make_node_ipam, "cidrAllocator"},
    {"nodelifecycle", "node-controller", make_node_lifecycle, "node-controller"},
    {"persistentvolume-protection", "pv-protection-controller", make_volume_protection},
    {"persistentvolumeclaim-protection", "pvc-protection-controller", make_claim_protection},
    {"persistentvolume-binder", "persistent-volume-binder", make_claim_binder,
     "persistentvolume-controller"},
    {"persistentvolume-lifecycle", "persistent-volume-binder", make_persistent_volume_controller,
     "persistentvolume-controller"},
    {"podcertificaterequest-cleaner", "podcertificaterequestcleaner", make_pod_certificate_cleaner},
    {"podgc", "pod-garbage-collector", make_pod_gc},
    {"replicaset", "replicaset-controller", make_replica_set},
    {"replicationcontroller", "replication-controller", make_replication_controller,
     "replication-controller"},
    {"resourceclaim", "resource-claim-controller", make_pod_resource_claims, "resource_claim"},
    {"resourceclaim-lifecycle", "resource-claim-controller", make_resource_claim_controller},
    {"resourcequota", "resourcequota-controller", make_resource_quota},
    {"root-ca-certificate-publisher", "root-ca-cert-publisher", make_root_ca_publisher},
    {"runtimeclass", "runtime-class-controller", make_runtime_class},
    {"service-cidr", "service-cidrs-controller", make_service_cidr},
    {"service-ip-address", "service-address-controller", make_ip_address_controller},
    {"service-lb", "service-controller", make_load_balancer},
    {"serviceaccount", "service-account-controller", make_service_account},
    {"serviceaccount-token", "service-account-token-controller", make_service_account_token},
    {"stale-disruption", "disruption-controller", make_stale_disruption},
    {"statefulset", "statefulset-controller", make_stateful_set},
    {"storage-version-migrator", "storage-version-migrator-controller", make_storage_migration},
    {"tokencleaner", "token-cleaner", make_token_cleaner},
    {"validatingadmissionpolicy-status", "validatingadmissionpolicy-status-controller",
     make_policy_status},
    {"volumeattributesclass-protection", "volumeattributesclass-protection-controller",
     make_attributes_class_protection},
};

std::string event_source_of(const std::string& component) {
  for (const BuiltinController& builtin : kControllers) {
    if (!builtin.event_source.empty() && component == std::string(builtin.name) + "-controller")
      return std::string(builtin.event_source);
  }
  return component;
}

// One controller as a supervised component.
struct ControllerInstance {
  ControllerInstance(const ControllerDescriptor& descriptor, Context context)
      : events(context.env, *context.client, event_source_of(descriptor.name)) {
    context.events = &events;
    controller = descriptor.make(context);
  }

  void start(TaskGroup& group) {
    events.start(group);
    if (controller) controller->start(group);
  }

  client::EventRecorder events;
  std::unique_ptr<Controller> controller;  // null if the options leave it nothing to do
};

}  // namespace

struct Controllers::State {
  struct Entry {
    ControllerDescriptor descriptor;
    Context context;
    std::unique_ptr<ControllerInstance> instance;
  };

  void create(Entry& entry) const {
    const ComponentScope scope(entry.context.env);
    entry.instance = std::make_unique<ControllerInstance>(entry.descriptor, entry.context);
  }

  Options options;
  std::vector<Entry> entries;
};

Controllers::Controllers(Env env, const ClientOf& client_of, client::InformerFactory& informers,
                         Options options)
    : state_(std::make_unique<State>(State{std::move(options), {}})) {
  const auto add = [&](ControllerDescriptor descriptor) {
    const Context context{component_env(env, descriptor.name), &client_of(descriptor.account),
                          &informers};
    state_->create(
        state_->entries.emplace_back(State::Entry{std::move(descriptor), context, nullptr}));
  };
  for (const BuiltinController& builtin : kControllers) {
    if (state_->options.disabled.contains(builtin.name)) continue;
    add({std::string(builtin.name) + "-controller", std::string(builtin.account),
         [this, &builtin](Context context) { return builtin.make(context, state_->options); }});
  }
  for (const ControllerDescriptor& descriptor : state_->options.additional) add(descriptor);
}

Controllers::~Controllers() = default;

void Controllers::start(TaskGroup& group) {
  for (State::Entry& entry : state_->entries) {
    supervise(entry.context.env, group, &entry.instance, [this, &entry] {
      state_->create(entry);
      return Result<void>();
    });
  }
}

std::vector<std::string_view> Controllers::names() {
  std::vector<std::string_view> out;
  for (const BuiltinController& builtin : kControllers) out.push_back(builtin.name);
  return out;
}

}  // namespace skiff::controllers
