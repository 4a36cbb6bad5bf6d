#include "user.hpp"

#include <fmt/format.h>

namespace skiff::sim {
namespace {

using namespace client::resources;  // NOLINT

constexpr const char* kOnKubelet = "nodeSelector: {kubelet: real},";
// A token with the shortest lifetime, which is renewed after eight minutes.
constexpr const char* kTokenVolume =
    "{name: token, projected: {sources: [{serviceAccountToken: {path: token, expirationSeconds: "
    "600}}]}}";
constexpr const char* kTokenMount = "volumeMounts: [{name: token, mountPath: /token}]";
constexpr const char* kLateConfigMap =
    "{apiVersion: v1, kind: ConfigMap, metadata: {name: late}, data: {a: b}}";
constexpr const char* kLateSecret =
    "{apiVersion: v1, kind: Secret, metadata: {name: late}, stringData: {a: b}}";

constexpr const char* kDefinition = R"(
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: widgets.example.com}
spec:
  group: example.com
  scope: Namespaced
  names: {plural: widgets, singular: widget, kind: Widget, listKind: WidgetList}
  versions:
  - {name: v1, served: true, storage: true, schema: {openAPIV3Schema: {type: object, x-kubernetes-preserve-unknown-fields: true}}}
)";

constexpr const char* kClaimTemplate =
    "spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}";

// For the commands of containers, see host.hpp.
std::string container(const std::string& fields = "", const std::string& name = "c",
                      const std::string& image = "app:1") {
  return fmt::format("{{name: {}, image: '{}', {}}},", name, image, fields);
}

// `fields` are further fields of the spec, each followed by a comma.
std::string pod(const std::string& fields = "", const std::string& containers = container()) {
  return "{terminationGracePeriodSeconds: 2, automountServiceAccountToken: false, " + fields +
         "containers: [" + containers + "]}";
}

std::string pod_with_volume(const std::string& source) {
  return pod(kOnKubelet + ("volumes: [{name: v, " + source + "}],"),
             container("volumeMounts: [{name: v, mountPath: /v}]"));
}

// A healthy container, whose token must stay valid, and a broken one.
std::string pod_with_neighbor(const std::string& broken, const std::string& fields = "") {
  return pod(kOnKubelet + fields + "volumes: [" + kTokenVolume + "],",
             container(kTokenMount) + broken);
}

std::string workload(const std::string& kind, const std::string& name, const std::string& fields,
                     const std::string& version, const std::string& pod_spec) {
  return fmt::format(
      "{{apiVersion: apps/v1, kind: {0}, metadata: {{name: {1}}}, spec: {{{2} selector: "
      "{{matchLabels: {{app: {1}}}}}, template: {{metadata: {{labels: {{app: {1}}}, annotations: "
      "{{version: v{3}}}}}, spec: {4}}}}}}}",
      kind, name, fields, version, pod_spec);
}

std::string bare_pod(const std::string& name, const std::string& spec) {
  return "{apiVersion: v1, kind: Pod, metadata: {name: " + name + "}, spec: " + spec + "}";
}

const std::string kEphemeral =
    std::string("ephemeral: {volumeClaimTemplate: {") + kClaimTemplate + "}}";

}  // namespace

User::User(SimCluster& cluster, std::uint64_t seed) : cluster_(cluster), rng_(seed) {
  const auto pick = [this](std::vector<Change> all, std::size_t count) {
    while (all.size() > count) {
      all.erase(all.begin() + static_cast<std::ptrdiff_t>(rng_.below(all.size())));
    }
    return all;
  };
  healthy_ = pick(
      {&User::web, &User::stateful_set, &User::daemon_set, &User::job, &User::cron_job,
       &User::replication_controller, &User::autoscaler, &User::devices, &User::ephemeral_volumes,
       &User::attached_volume, &User::deleted_claim, &User::whole_namespace},
      3);
  const std::vector<Change> others =
      pick({&User::service, &User::external_service, &User::load_balancer, &User::disruption_budget,
            &User::quota, &User::custom_resources, &User::roles, &User::service_cidr,
            &User::bootstrap_token, &User::admission_policy, &User::silent_node,
            &User::deleted_node, &User::owned_config_maps},
           4);
  healthy_.insert(healthy_.end(), others.begin(), others.end());
  broken_ = pick({&User::crash_loop, &User::init_crash_loop, &User::missing_image,
                  &User::missing_config_map, &User::missing_secret, &User::failing_probes,
                  &User::failing_job, &User::run_once, &User::deleted_during_set_up},
                 3);
  broken_.push_back(&User::delete_a_pod);
  pod_management_ = any({"Parallel", "OrderedReady"});
}

void User::begin() {
  apply(fmt::format("{{apiVersion: v1, kind: Namespace, metadata: {{name: {}}}}}", kNamespace));
  cluster_.run_for(1s);
  for (const Change change : healthy_) (this->*change)();
  for (const Change change : broken_) (this->*change)();
}

void User::change() {
  const std::vector<Change>& changes = rng_.percent(60) ? healthy_ : broken_;
  (this->*changes[rng_.below(changes.size())])();
}

void User::apply(const std::string& yaml) {
  cluster_.monitor.note("apply " + yaml);
  const Result<client::Ref> ref = cluster_.apply(yaml);
  if (ref) {
    const bool own = ref->ns == kNamespace || ref->ns == "tmp" || ref->name.starts_with("sim-");
    if (!own) applied_[ref->resource + "/" + ref->name] = *ref;
    return;
  }
  // The object, its namespace or its CRD may be terminating.
  const Code code = ref.error().code;
  if (code != Code::invalid && code != Code::bad_request && code != Code::internal) return;
  cluster_.monitor.violation("rejected: " + ref.error().message + ": " + yaml);
}

void User::remove(const client::Ref& ref, const std::string& policy) {
  cluster_.monitor.note("delete " + ref.resource + " " + ref.name + " " + policy);
  client::DeleteOptions options;
  if (policy == "Force") {
    options.grace_period_seconds = 0;
  } else {
    options.propagation_policy = policy;
  }
  (void)cluster_.run(cluster_.client().remove(ref, std::move(options)));
}

std::string User::any(std::initializer_list<const char*> choices) {
  return *std::next(choices.begin(), static_cast<std::ptrdiff_t>(rng_.below(choices.size())));
}

bool User::deletes(const client::Ref& resource, const std::string& name) {
  if (!rng_.percent(20)) return false;
  remove(resource.at(kNamespace, name), any_policy());
  return true;
}

void User::deployment(const std::string& name, std::uint64_t max_replicas, const std::string& pod,
                      const std::string& fields) {
  if (deletes(kDeployments, name)) return;
  const std::string replicas =
      rng_.percent(15) ? "0" : std::to_string(1 + rng_.below(max_replicas));
  apply(workload("Deployment", name, fields + "replicas: " + replicas + ",", number(2), pod));
}

void User::web() {
  deployment("web", 6, pod("", container("readinessProbe: {exec: {command: ['true']}}")));
}

void User::autoscaler() {
  apply(workload("Deployment", "elastic", "", number(2), pod()));
  apply(fmt::format(
      "{{apiVersion: autoscaling/v2, kind: HorizontalPodAutoscaler, metadata: {{name: elastic}}, "
      "spec: {{minReplicas: {}, maxReplicas: 6, scaleTargetRef: {{apiVersion: apps/v1, kind: "
      "Deployment, name: elastic}}, metrics: [{{type: Resource, resource: {{name: cpu, target: "
      "{{type: AverageValue, averageValue: 100m}}}}}}]}}}}",
      1 + rng_.below(4)));
}

void User::stateful_set() {
  if (deletes(kStatefulSets, "db")) return;
  const std::string fields = fmt::format(
      "replicas: {}, serviceName: db, podManagementPolicy: {}, "
      "persistentVolumeClaimRetentionPolicy: {{whenDeleted: Delete, whenScaled: Delete}}, "
      "volumeClaimTemplates: [{{metadata: {{name: data}}, {}}}],",
      rng_.below(4), pod_management_, kClaimTemplate);
  apply(workload("StatefulSet", "db", fields, number(2),
                 pod(kOnKubelet, container("volumeMounts: [{name: data, mountPath: /data}]"))));
}

// Its pods have the default token, which lives for an hour.
void User::daemon_set() {
  if (deletes(kDaemonSets, "agent")) return;
  apply(workload("DaemonSet", "agent", "", number(3),
                 "{terminationGracePeriodSeconds: 2, containers: [" + container() + "]}"));
}

void User::replication_controller() {
  if (deletes(kReplicationControllers, "old")) return;
  apply(fmt::format(
      "{{apiVersion: v1, kind: ReplicationController, metadata: {{name: old}}, spec: {{replicas: "
      "{}, selector: {{app: old}}, template: {{metadata: {{labels: {{app: old}}}}, spec: {}}}}}}}",
      rng_.below(4), pod()));
}

void User::job() {
  if (jobs_ > 0 && rng_.percent(40)) {
    const std::string name = "job-" + number(jobs_);
    return remove(kJobs.at(kNamespace, name), any_policy());
  }
  const std::string completions = std::to_string(1 + rng_.below(4));
  const std::string mode = any({"Indexed", "NonIndexed"});
  apply(fmt::format(
      "{{apiVersion: batch/v1, kind: Job, metadata: {{name: job-{}}}, spec: {{completions: {}, "
      "parallelism: 2, backoffLimit: 100, completionMode: {}, template: {{spec: {}}}}}}}",
      jobs_++, completions, mode,
      pod("restartPolicy: " + any({"Never,", "OnFailure,"}), container("command: [work]"))));
}

void User::cron_job() {
  apply(fmt::format(
      "{{apiVersion: batch/v1, kind: CronJob, metadata: {{name: tick}}, spec: {{schedule: '*/3 * * "
      "* *', suspend: {}, concurrencyPolicy: Replace, successfulJobsHistoryLimit: 1, jobTemplate: "
      "{{spec: {{template: {{spec: {}}}}}}}}}}}",
      any({"true", "false", "false"}),
      pod("restartPolicy: Never,", container("command: [exit, '0', '1']"))));
}

void User::service() {
  if (deletes(kServices, "web")) return;
  const std::string type = any({"ClusterIP", "NodePort"});
  apply("{apiVersion: v1, kind: Service, metadata: {name: web}, spec: {type: " + type +
        ", selector: {app: " + any({"web", "db", "agent", "probed"}) + "}, ports: [{port: 80}]}}");
}

// A Service with manually managed Endpoints, which are mirrored.
void User::external_service() {
  if (rng_.below(4) == 0) return remove(kEndpoints.at(kNamespace, "mainframe"));
  apply(
      "{apiVersion: v1, kind: Service, metadata: {name: mainframe}, spec: {ports: [{port: 80}]}}");
  apply(
      "{apiVersion: v1, kind: Endpoints, metadata: {name: mainframe}, subsets: [{addresses: [{ip: "
      "192.0.2." +
      number(200) + "}], ports: [{port: 80}]}]}");
}

void User::load_balancer() {
  apply("{apiVersion: v1, kind: Service, metadata: {name: front}, spec: {type: " +
        any({"LoadBalancer", "ClusterIP"}) + ", selector: {app: web}, ports: [{port: 8080}]}}");
}

void User::disruption_budget() {
  apply(fmt::format(
      "{{apiVersion: policy/v1, kind: PodDisruptionBudget, metadata: {{name: web}}, spec: "
      "{{maxUnavailable: {}, selector: {{matchLabels: {{app: web}}}}}}}}",
      1 + rng_.below(3)));
}

void User::quota() {
  apply("{apiVersion: v1, kind: ResourceQuota, metadata: {name: all}, spec: {hard: {pods: '" +
        std::to_string(80 + rng_.below(40)) +
        "', services: '20', persistentvolumeclaims: '20', count/jobs.batch: '100'}}}");
}

// Only the nodes without a kubelet run these pods, because there is no DRA plugin.
void User::devices() {
  apply("{apiVersion: resource.k8s.io/v1, kind: DeviceClass, metadata: {name: gpu}, spec: {}}");
  apply(
      "{apiVersion: resource.k8s.io/v1, kind: ResourceClaimTemplate, metadata: {name: one-gpu}, "
      "spec: {spec: {devices: {requests: [{name: gpu, exactly: {deviceClassName: gpu}}]}}}}");
  device_slice(rng_.percent(50));
  deployment("gpu", 3,
             pod("nodeSelector: {topology.kubernetes.io/region: sim}, resourceClaims: [{name: gpu, "
                 "resourceClaimTemplateName: one-gpu}],",
                 container("resources: {claims: [{name: gpu}]}")));
}

void User::device_slice(bool tainted) {
  std::string list;
  for (int i = 0; i < 4; ++i) {
    list += "{name: gpu-" + std::to_string(i);
    if (tainted && rng_.percent(50)) list += ", taints: [{key: ill, effect: NoExecute}]";
    list += "},";
  }
  apply(
      "{apiVersion: resource.k8s.io/v1, kind: ResourceSlice, metadata: {name: gpus}, spec: "
      "{driver: gpu.test, allNodes: true, pool: {name: all, generation: 1, resourceSliceCount: "
      "1}, devices: [" +
      list + "]}}");
}

void User::ephemeral_volumes() {
  // In a foreground deletion, the pod and its claim could wait for each other.
  if (rng_.percent(40)) return remove(kDeployments.at(kNamespace, "scratch"), "Foreground");
  deployment("scratch", 2, pod_with_volume(kEphemeral));
}

void User::attached_volume() {
  if (!applied_.contains("persistentvolumes/disk")) {
    apply(
        "{apiVersion: storage.k8s.io/v1, kind: CSIDriver, metadata: {name: disks.test}, spec: {}}");
    apply(
        "{apiVersion: v1, kind: PersistentVolume, metadata: {name: disk}, spec: {capacity: "
        "{storage: 1Gi}, accessModes: [ReadWriteOnce], storageClassName: disks, csi: {driver: "
        "disks.test, volumeHandle: disk}}}");
    apply(
        "{apiVersion: v1, kind: PersistentVolumeClaim, metadata: {name: disk}, spec: {accessModes: "
        "[ReadWriteOnce], storageClassName: disks, resources: {requests: {storage: 1Gi}}}}");
  }
  deployment("disk", 1, pod_with_volume("persistentVolumeClaim: {claimName: disk}"),
             "strategy: {type: Recreate},");
}

// A claim that is deleted while a pod uses it, and created again.
void User::deleted_claim() {
  if (rng_.percent(33)) return remove(kPersistentVolumeClaims.at(kNamespace, "mine"));
  apply(std::string("{apiVersion: v1, kind: PersistentVolumeClaim, metadata: {name: mine}, ") +
        kClaimTemplate + "}");
  apply(workload("Deployment", "mine", "replicas: " + number(2) + ",", "1",
                 pod_with_volume("persistentVolumeClaim: {claimName: mine}")));
}

void User::custom_resources() {
  if (rng_.percent(25)) return remove(kCustomResourceDefinitions.at("", "widgets.example.com"));
  apply(kDefinition);
  cluster_.run_for(100ms);
  const std::string name = "w" + number(3);
  apply("{apiVersion: example.com/v1, kind: Widget, metadata: {name: " + name +
        "}, size: " + number(9) + "}");
}

void User::roles() {
  apply("{apiVersion: rbac.authorization.k8s.io/v1, kind: ClusterRole, metadata: {name: part-" +
        number(3) + ", labels: {rbac.authorization.k8s.io/aggregate-to-view: '" +
        any({"true", "false"}) + "'}}, rules: [{apiGroups: [example.com], resources: [r" +
        number(5) + "], verbs: [get]}]}");
}

void User::service_cidr() {
  if (rng_.below(2) == 0) {
    return remove(client::Ref{"networking.k8s.io", "v1", "servicecidrs", "", "more"});
  }
  apply(
      "{apiVersion: networking.k8s.io/v1, kind: ServiceCIDR, metadata: {name: more}, spec: {cidrs: "
      "[10.97.0.0/24]}}");
}

void User::bootstrap_token() {
  const std::string id = "abcde" + number(10);
  apply("{apiVersion: v1, kind: Secret, metadata: {name: bootstrap-token-" + id +
        ", namespace: kube-system}, type: bootstrap.kubernetes.io/token, stringData: {token-id: " +
        id + ", token-secret: 0123456789abcdef, expiration: '" +
        format_time(cluster_.env.clock->wall() + std::chrono::seconds(rng_.below(90))) + "'}}");
}

void User::admission_policy() {
  apply(
      "{apiVersion: admissionregistration.k8s.io/v1, kind: ValidatingAdmissionPolicy, metadata: "
      "{name: names}, spec: {matchConstraints: {resourceRules: [{apiGroups: [''], apiVersions: "
      "[v1], resources: [configmaps], operations: [CREATE]}]}, validations: [{expression: "
      "'object.metadata." +
      any({"name.size() < 90", "nam.size() < 90"}) + "'}]}}");
}

void User::whole_namespace() {
  if (rng_.percent(50)) return remove(kNamespaces.at("", "tmp"));
  apply("{apiVersion: v1, kind: Namespace, metadata: {name: tmp}}");
  apply(
      "{apiVersion: v1, kind: Service, metadata: {name: s, namespace: tmp}, spec: {selector: {app: "
      "d}, ports: [{port: 80}]}}");
  apply(std::string("{apiVersion: v1, kind: PersistentVolumeClaim, metadata: {name: c, namespace: "
                    "tmp}, ") +
        kClaimTemplate + "}");
  apply(
      "{apiVersion: apps/v1, kind: Deployment, metadata: {name: d, namespace: tmp}, spec: "
      "{replicas: 2, selector: {matchLabels: {app: d}}, template: {metadata: {labels: {app: d}}, "
      "spec: " +
      pod_with_volume("persistentVolumeClaim: {claimName: c}") + "}}}");
}

void User::silent_node() {
  apply("{apiVersion: v1, kind: Node, metadata: {name: sim-" + number(2) +
        ", annotations: {skiff.io/simulated: '" + any({"silent", "true", "true"}) + "'}}}");
}

// A node that is deleted with its pods running. Another may take its name.
void User::deleted_node() {
  if (rng_.below(2) == 0) return remove(kNodes.at("", "extra"));
  apply(
      "{apiVersion: v1, kind: Node, metadata: {name: extra, labels: {kubernetes.io/hostname: "
      "extra}, annotations: {skiff.io/simulated: 'true'}}}");
}

// Dependents that only the garbage collector manages.
void User::owned_config_maps() {
  const client::Ref at = kConfigMaps.at(kNamespace, "owner");
  if (rng_.percent(50)) return remove(at, any_policy());
  apply("{apiVersion: v1, kind: ConfigMap, metadata: {name: owner}}");
  const auto owner = cluster_.run(cluster_.client().get(at));
  if (!owner) return;
  for (int i = 0; i < 3; ++i) {
    apply(fmt::format(
        "{{apiVersion: v1, kind: ConfigMap, metadata: {{name: owned-{}, ownerReferences: "
        "[{{apiVersion: v1, kind: ConfigMap, name: owner, uid: {}, blockOwnerDeletion: true}}]}}}}",
        i, (*owner)->uid()));
  }
}

void User::crash_loop() {
  deployment("crash", 2, pod_with_neighbor(container("command: [crash]", "broken")));
}

void User::init_crash_loop() {
  const std::string init = container("command: [exit, '0', '1']", "init");
  const std::string sidecar = container("command: [crash], restartPolicy: Always", "sidecar");
  deployment("init", 2, pod_with_neighbor("", "initContainers: [" + init + sidecar + "],"));
}

void User::missing_image() {
  deployment("image", 2, pod_with_neighbor(container("", "broken", "late:1")));
}

void User::missing_config_map() {
  if (rng_.percent(20)) return apply(kLateConfigMap);
  if (rng_.percent(30)) return remove(kConfigMaps.at(kNamespace, "late"));
  deployment("config", 2, pod_with_volume("configMap: {name: late}"));
}

void User::missing_secret() {
  if (rng_.percent(20)) return apply(kLateSecret);
  if (rng_.percent(30)) return remove(kSecrets.at(kNamespace, "late"));
  deployment("secret", 2,
             pod_with_neighbor(container("envFrom: [{secretRef: {name: late}}]", "broken")));
}

void User::failing_probes() {
  const std::string check = "{exec: {command: [check]}}";
  const std::string field = any({"livenessProbe: @", "readinessProbe: @", "startupProbe: @",
                                 "lifecycle: {postStart: @}", "lifecycle: {preStop: @}"});
  const std::size_t at = field.find('@');
  const std::string broken =
      container(field.substr(0, at) + check + field.substr(at + 1), "broken");
  deployment("probed", 2, pod_with_neighbor(broken));
}

void User::failing_job() {
  const std::string name = "failing-" + number(3);
  if (deletes(kJobs, name) || cluster_.run(cluster_.client().get(kJobs.at(kNamespace, name))))
    return;
  const std::string spec = pod(kOnKubelet + ("restartPolicy: " + any({"Never,", "OnFailure,"})),
                               container("command: [exit, '1', '3']"));
  apply("{apiVersion: batch/v1, kind: Job, metadata: {name: " + name +
        "}, spec: {backoffLimit: 2, template: {spec: " + spec + "}}}");
}

// Pods that end. Their containers must not run again, whatever happens meanwhile.
void User::run_once() {
  const auto exits = [this](const std::string& code, const std::string& name) {
    return container("command: [exit, '" + code + "', '" + number(20) + "']", name);
  };
  const bool never = rng_.percent(70);
  std::string fields = kOnKubelet;
  fields += never ? "restartPolicy: Never," : "restartPolicy: OnFailure,";
  fields += "initContainers: [" + exits(never ? any({"0", "1"}) : "0", "init") + "],";
  if (rng_.percent(20)) fields += "activeDeadlineSeconds: 15,";
  const std::string first = exits("0", "first");
  const std::string containers = first + exits(never ? any({"0", "1"}) : "0", "second");
  apply(bare_pod("once-" + std::to_string(pods_++), pod(fields, containers)));
}

void User::deleted_during_set_up() {
  const std::string name = "brief-" + std::to_string(pods_++);
  std::string source = any({"emptyDir: {}", "configMap: {name: late}", kEphemeral.c_str()});
  if (applied_.contains("persistentvolumes/disk") && rng_.percent(70)) {
    source = "persistentVolumeClaim: {claimName: disk}";
  }
  apply(bare_pod(name, pod_with_volume(source)));
  cluster_.run_for(rng_.up_to(rng_.percent(50) ? 300ms : 3'000ms));
  remove(kPods.at(kNamespace, name), any({"Background", "Foreground", "Orphan", "Force"}));
}

void User::delete_a_pod() {
  const std::vector<api::ObjectPtr> pods = cluster_.list(kPods);
  if (pods.empty()) return;
  const client::Ref ref = kPods.at(pods[rng_.below(pods.size())]->key());
  remove(ref, any({"Background", "Foreground", "Orphan", "Force"}));
}

void User::repair() {
  for (const char* name : {"sim-0", "sim-1"}) {
    apply(
        fmt::format("{{apiVersion: v1, kind: Node, metadata: {{name: {}, annotations: "
                    "{{skiff.io/simulated: 'true'}}}}}}",
                    name));
  }
  for (const auto& machine : cluster_.machines) {
    machine->containers.repaired = true;
    machine->images.register_builtin("late:1", machine->directory + "/program", {});
  }
  apply(kLateConfigMap);
  apply(kLateSecret);
  if (applied_.contains("resourceslices/gpus")) device_slice(false);
  remove(kCronJobs.at(kNamespace, "tick"));
  // Without its Job, a pod that always fails has no backoff limit and would restart forever.
  for (const api::ObjectPtr& pod : cluster_.list(kPods)) {
    if (!pod->name().starts_with("failing-")) continue;
    if (api::controller_of(pod->root()) == nullptr) remove(kPods.at(pod->key()));
  }
  // Its claim may be terminating, and waits for its pods.
  remove(kDeployments.at(kNamespace, "mine"));
}

void User::delete_all() {
  for (const auto& [name, ref] : applied_) remove(ref, any({"Background", "Foreground"}));
}

}  // namespace skiff::sim
