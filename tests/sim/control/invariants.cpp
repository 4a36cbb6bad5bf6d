#include "invariants.hpp"

#include <fmt/format.h>

#include <algorithm>
#include <map>
#include <set>

#include "skiff/api/helpers/conditions.hpp"
#include "skiff/api/helpers/pod.hpp"
#include "skiff/api/schema.hpp"

namespace skiff::sim {
namespace {

using api::ObjectPtr;
using api::Value;

struct State {
  std::map<std::string, std::vector<ObjectPtr>> all;  // by plural
  std::map<std::string, ObjectPtr> by_uid;
  std::vector<std::string> error_messages;

  const std::vector<ObjectPtr>& of(const std::string& plural) { return all[plural]; }
  ObjectPtr find(const std::string& plural, const std::string& ns, const std::string& name) {
    for (const ObjectPtr& o : of(plural)) {
      if (o->ns() == ns && o->name() == name) return o;
    }
    return nullptr;
  }
  template <class... Args>
  void report_error(const api::Object& object, fmt::format_string<Args...> format, Args&&... args) {
    error_messages.push_back("converge: " + object.kind() + " " + object.key().to_string() + ": " +
                             fmt::format(format, std::forward<Args>(args)...));
  }
  void compare(const api::Object& object, const char* what, std::int64_t actual,
               std::int64_t wanted) {
    if (actual != wanted) report_error(object, "{} {}, not {}", actual, what, wanted);
  }
};

void load(SimCluster& cluster, const client::Ref& ref, State& state) {
  for (ObjectPtr& object : cluster.list(ref)) {
    state.by_uid[object->uid()] = object;
    state.all[ref.resource].push_back(std::move(object));
  }
}

State load_all(SimCluster& cluster) {
  State state;
  for (const api::Resource& r : api::resources()) {
    const bool stored_here = (r.storage_group.empty() || r.storage_group == r.group) &&
                             (r.storage_version.empty() || r.storage_version == r.version);
    if (!stored_here || !r.allows(api::kList) || r.kind == "Event") continue;
    load(cluster, {std::string(r.group), std::string(r.version), std::string(r.plural)}, state);
  }
  load(cluster, {"example.com", "v1", "widgets"}, state);
  return state;
}

bool is_terminal(const api::Object& pod) { return api::is_pod_terminal(pod.root()); }

// The objects of the resource `plural` whose controller is `by`.
std::vector<ObjectPtr> controlled(State& state, const std::string& plural, const api::Object& by) {
  std::vector<ObjectPtr> out;
  for (const ObjectPtr& o : state.of(plural)) {
    const Value* owner = api::controller_of(o->root());
    if (owner && (*owner)["uid"].as_string() == by.uid()) out.push_back(o);
  }
  return out;
}

// A ServiceCIDR stays as long as a Service has one of its addresses.
bool range_in_use(State& state, const api::Object& object) {
  if (object.kind() != "ServiceCIDR") return false;
  const std::string range = object["spec"]["cidrs"][std::size_t{0}].as_string();
  const std::string start = range.substr(0, range.rfind('.'));
  return std::ranges::any_of(state.of("ipaddresses"),
                             [&](const ObjectPtr& a) { return a->name().starts_with(start); });
}

// PVC protection keeps a PVC for as long as a scheduled pod uses it. An orphaned pod can do so
// indefinitely.
bool claim_in_use(State& state, const api::Object& object) {
  if (object.metadata()["finalizers"] != Value::array({"kubernetes.io/pvc-protection"}))
    return false;
  const auto is_claim = [&](const Value& volume) {
    return volume["persistentVolumeClaim"]["claimName"].as_string() == object.name();
  };
  return std::ranges::any_of(state.of("pods"), [&](const ObjectPtr& pod) {
    return pod->ns() == object.ns() && api::controller_of(pod->root()) == nullptr &&
           (*pod)["status"]["phase"].as_string() == "Running" &&
           std::ranges::any_of((*pod)["spec"]["volumes"].items(), is_claim);
  });
}

void check_nothing_stuck(State& state) {
  for (const auto& [uid, object] : state.by_uid) {
    if (object->deleting() && !range_in_use(state, *object) && !claim_in_use(state, *object)) {
      state.report_error(*object, "stays Terminating, finalizers {}",
                         api::to_json(object->metadata()["finalizers"]));
    }
    for (const Value& owner : object->metadata()["ownerReferences"].items()) {
      if (!state.by_uid.contains(owner["uid"].as_string())) {
        state.report_error(*object, "its owner {} {} is gone", owner["kind"].as_string(),
                           owner["name"].as_string());
      }
    }
  }
}

void check_replicas(State& state, const Monitor& monitor) {
  for (const char* plural : {"replicasets", "replicationcontrollers", "statefulsets"}) {
    for (const ObjectPtr& set : state.of(plural)) {
      const auto pods = controlled(state, "pods", *set);
      const auto running =
          std::ranges::count_if(pods, [](const auto& p) { return !is_terminal(*p); });
      state.compare(*set, "pods run", running, (*set)["spec"]["replicas"].as_int());
      state.compare(*set, "replicas in its status", (*set)["status"]["replicas"].as_int(), running);
    }
  }
  std::set<std::string> revisions;
  for (const ObjectPtr& revision : state.of("controllerrevisions")) {
    const Value* owner = api::controller_of(revision->root());
    if (owner == nullptr || monitor.was_orphaned((*owner)["name"].as_string())) continue;
    if (!revisions.insert((*owner)["uid"].as_string() + api::to_json((*revision)["data"])).second) {
      state.report_error(*revision, "another revision has the same template");
    }
  }
  for (const ObjectPtr& deployment : state.of("deployments")) {
    const std::int64_t wanted = (*deployment)["spec"]["replicas"].as_int();
    std::int64_t has = 0;
    std::set<std::string> templates;
    for (const ObjectPtr& set : controlled(state, "replicasets", *deployment)) {
      has += (*set)["spec"]["replicas"].as_int();
      Value pod = (*set)["spec"]["template"];
      pod.member("metadata").member("labels").erase("pod-template-hash");
      // As upstream, a Deployment takes an orphan that it has not adopted yet for a hash collision.
      if (!templates.insert(api::to_json(pod)).second &&
          !monitor.was_orphaned(deployment->name())) {
        state.report_error(*deployment, "two ReplicaSets of one template");
      }
    }
    state.compare(*deployment, "replicas of its sets", has, wanted);
    state.compare(*deployment, "updated replicas",
                  (*deployment)["status"]["updatedReplicas"].as_int(), wanted);
    state.compare(*deployment, "replicas in its status",
                  (*deployment)["status"]["replicas"].as_int(), wanted);
    state.compare(*deployment, "available replicas",
                  (*deployment)["status"]["availableReplicas"].as_int(), wanted);
    state.compare(*deployment, "generation seen",
                  (*deployment)["status"]["observedGeneration"].as_int(), deployment->generation());
  }
}

void check_daemons_and_jobs(State& state) {
  for (const ObjectPtr& daemon : state.of("daemonsets")) {
    std::map<std::string, int> nodes;
    for (const ObjectPtr& pod : controlled(state, "pods", *daemon)) {
      ++nodes[(*pod)["spec"]["nodeName"].as_string()];
    }
    for (const ObjectPtr& node : state.of("nodes")) {
      state.compare(*daemon, ("pods on " + node->name()).c_str(), nodes[node->name()], 1);
    }
    state.compare(*daemon, "ready", (*daemon)["status"]["numberReady"].as_int(),
                  static_cast<std::int64_t>(state.of("nodes").size()));
  }
  for (const ObjectPtr& job : state.of("jobs")) {
    const char* result = job->name().starts_with("failing") ? "Failed" : "Complete";
    // A container that is stopped can exit with 0.
    const bool ended = api::is_condition_true(job->root(), "Complete") ||
                       api::is_condition_true(job->root(), result);
    if (!ended) state.report_error(*job, "is not {}", result);
    if (!api::is_condition_true(job->root(), "Complete")) continue;
    state.compare(*job, "succeeded", (*job)["status"]["succeeded"].as_int(),
                  (*job)["spec"]["completions"].as_int(1));
  }
}

void check_claims(State& state) {
  std::map<std::string, int> volumes_by_claim;
  for (const ObjectPtr& volume : state.of("persistentvolumes")) {
    const auto& uid = (*volume)["spec"]["claimRef"]["uid"].as_string();
    if (uid.empty()) continue;
    ++volumes_by_claim[uid];
    if (!state.by_uid.contains(uid)) state.report_error(*volume, "its claim is gone");
  }
  for (const ObjectPtr& claim : state.of("persistentvolumeclaims")) {
    const auto& phase = (*claim)["status"]["phase"].as_string();
    state.compare(*claim, "volumes for it", volumes_by_claim[claim->uid()],
                  phase == "Bound" ? 1 : 0);
  }
  for (const ObjectPtr& pod : state.of("pods")) {
    const auto wanted = (*pod)["spec"]["resourceClaims"].size();
    const auto has = controlled(state, "resourceclaims", *pod).size();
    if (!is_terminal(*pod)) {
      state.compare(*pod, "claims for devices", static_cast<std::int64_t>(has),
                    static_cast<std::int64_t>(wanted));
    }
  }
  std::set<std::string> taken;
  for (const ObjectPtr& claim : state.of("resourceclaims")) {
    for (const Value& d : (*claim)["status"]["allocation"]["devices"]["results"].items()) {
      if (!taken.insert(d["device"].as_string()).second) {
        state.report_error(*claim, "its device {} is allocated twice", d["device"].as_string());
      }
    }
  }
}

void check_endpoints(State& state) {
  for (const ObjectPtr& service : state.of("services")) {
    const Value& selector = (*service)["spec"]["selector"];
    if (selector.empty()) continue;
    std::multiset<std::string> wanted;
    for (const ObjectPtr& pod : state.of("pods")) {
      const bool selected = pod->ns() == service->ns() && pod->labels()["app"] == selector["app"];
      if (selected && !is_terminal(*pod) && api::is_ready(pod->root())) {
        wanted.insert((*pod)["status"]["podIP"].as_string());
      }
    }
    std::multiset<std::string> found;
    for (const ObjectPtr& slice : state.of("endpointslices")) {
      const auto& of = slice->labels()["kubernetes.io/service-name"].as_string();
      if (slice->ns() != service->ns() || of != service->name()) continue;
      for (const Value& e : (*slice)["endpoints"].items()) {
        if (e["conditions"]["ready"].as_bool())
          found.insert(e["addresses"][std::size_t{0}].as_string());
      }
    }
    if (found != wanted) {
      state.report_error(*service, "leads to {} pods, {} are ready", found.size(), wanted.size());
    }
  }
  std::set<std::string> addresses;
  for (const ObjectPtr& service : state.of("services")) {
    addresses.insert((*service)["spec"]["clusterIP"].as_string());
  }
  for (const ObjectPtr& address : state.of("ipaddresses")) {
    if (!addresses.contains(address->name())) state.report_error(*address, "no Service has it");
  }
}

void check_counts(State& state) {
  for (const ObjectPtr& quota : state.of("resourcequotas")) {
    const auto pods = std::ranges::count_if(state.of("pods"), [&](const auto& p) {
      return p->ns() == quota->ns() && !is_terminal(*p);
    });
    state.compare(*quota, "pods counted",
                  std::atoll(std::string((*quota)["status"]["used"]["pods"].as_string()).c_str()),
                  pods);
  }
  for (const ObjectPtr& budget : state.of("poddisruptionbudgets")) {
    std::int64_t expected = 0;  // by the Deployment's ReplicaSets, which may be orphans
    for (const ObjectPtr& set : state.of("replicasets")) {
      if (set->labels()["app"].as_string() == "web")
        expected += (*set)["spec"]["replicas"].as_int();
    }
    state.compare(*budget, "pods expected", (*budget)["status"]["expectedPods"].as_int(), expected);
  }
  for (const ObjectPtr& scaler : state.of("horizontalpodautoscalers")) {
    const ObjectPtr target = state.find("deployments", scaler->ns(), scaler->name());
    if (!target) continue;
    state.compare(*scaler, "replicas seen", (*scaler)["status"]["currentReplicas"].as_int(),
                  (*target)["spec"]["replicas"].as_int());
    const std::int64_t minimum = (*scaler)["spec"]["minReplicas"].as_int();
    if ((*target)["spec"]["replicas"].as_int() < minimum)
      state.report_error(*scaler, "too few replicas");
  }
  for (const ObjectPtr& ns : state.of("namespaces")) {
    if (!state.find("serviceaccounts", ns->name(), "default")) {
      state.report_error(*ns, "no service account");
    }
    if (!state.find("configmaps", ns->name(), "kube-root-ca.crt")) {
      state.report_error(*ns, "no kube-root-ca.crt");
    }
  }
}

// As upstream, nothing removes the orphaned pod of a DaemonSet whose node was deleted before the
// pod was scheduled.
bool is_orphan_for_deleted_node(const api::Object& pod, State& state) {
  const Value& spec = pod["spec"];
  if (spec.has("nodeName") || !pod.metadata()["ownerReferences"].empty()) return false;
  const Value& required =
      spec["affinity"]["nodeAffinity"]["requiredDuringSchedulingIgnoredDuringExecution"];
  for (const Value& term : required["nodeSelectorTerms"].items()) {
    for (const Value& field : term["matchFields"].items()) {
      if (!state.find("nodes", "", field["values"][std::size_t{0}].as_string())) return true;
    }
  }
  return false;
}

// Every pod has ended or is ready, and the nodes run exactly the containers that the API shows.
void check_pods_on_nodes(SimCluster& cluster, State& state) {
  std::map<std::string, std::int64_t> running;  // containers by pod UID
  for (const auto& machine : cluster.machines) {
    std::size_t ready = 0;
    for (const runtime::SandboxStatus& sandbox : machine->containers.list_sandboxes()) {
      ready += sandbox.state == runtime::SandboxState::ready ? 1 : 0;
      if (state.by_uid.contains(sandbox.config.uid)) continue;
      state.error_messages.push_back("leak: a sandbox of the deleted pod " + sandbox.config.name);
    }
    if (ready != machine->network.addresses()) {
      state.error_messages.push_back(fmt::format("leak: {} pod addresses for {} sandboxes",
                                                 machine->network.addresses(), ready));
    }
    for (const runtime::ContainerStatus& c : machine->containers.list_containers()) {
      if (c.state != runtime::ContainerState::running) continue;
      ++running[machine->containers.sandbox_status(c.sandbox_id)->config.uid];
    }
  }
  for (const ObjectPtr& pod : state.of("pods")) {
    const Value& spec = (*pod)["spec"];
    if (is_orphan_for_deleted_node(*pod, state)) continue;
    if (!is_terminal(*pod) && !api::is_ready(pod->root())) state.report_error(*pod, "is not ready");
    if (!spec["nodeName"].as_string().starts_with("node-")) continue;
    const auto wanted = std::ssize(spec["containers"].items()) +
                        std::ranges::count_if(spec["initContainers"].items(),
                                              [](const Value& c) { return api::is_sidecar(c); });
    state.compare(*pod, "containers run", running[pod->uid()], is_terminal(*pod) ? 0 : wanted);
  }
}

// The CSI disk is attached and mounted where pods use it, and nowhere else.
void check_csi_disk(SimCluster& cluster, State& state) {
  std::map<std::string, std::int64_t> users;  // by node
  for (const ObjectPtr& pod : state.of("pods")) {
    const Value& claim = (*pod)["spec"]["volumes"][std::size_t{0}]["persistentVolumeClaim"];
    if (is_terminal(*pod) || claim["claimName"].as_string() != "disk") continue;
    ++users[(*pod)["spec"]["nodeName"].as_string()];
  }
  const Disk& disk = cluster.disks["disk"];
  for (const ObjectPtr& node : state.of("nodes")) {
    const std::int64_t pods = users[node->name()];
    const std::int64_t wanted = pods > 0 ? 1 : 0;
    const bool here = disk.node == node->name();
    const auto attachments = std::ranges::count_if(
        state.of("volumeattachments"),
        [&](const auto& a) { return (*a)["spec"]["nodeName"].as_string() == node->name(); });
    state.compare(*node, "VolumeAttachments", attachments, wanted);
    state.compare(*node, "volumesInUse", std::ssize((*node)["status"]["volumesInUse"].items()),
                  wanted);
    state.compare(*node, "volumesAttached",
                  std::ssize((*node)["status"]["volumesAttached"].items()), wanted);
    state.compare(*node, "staged disks", here && disk.staged ? 1 : 0, wanted);
    state.compare(*node, "published disks", here ? std::ssize(disk.targets) : 0, pods);
    state.compare(*node, "taints", std::ssize((*node)["spec"]["taints"].items()), 0);
  }
}

}  // namespace

std::vector<std::string> check_convergence(SimCluster& cluster) {
  State state = load_all(cluster);
  check_nothing_stuck(state);
  check_replicas(state, cluster.monitor);
  check_daemons_and_jobs(state);
  check_claims(state);
  check_endpoints(state);
  check_counts(state);
  check_pods_on_nodes(cluster, state);
  check_csi_disk(cluster, state);
  return std::move(state.error_messages);
}

}  // namespace skiff::sim
