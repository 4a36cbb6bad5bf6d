#include "invariants.hpp"

#include <fmt/format.h>

#include <algorithm>
#include <map>
#include <set>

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
  void report_error(const api::Object& about, fmt::format_string<Args...> format, Args&&... args) {
    error_messages.push_back(about.kind() + " " + about.key().to_string() + ": " +
                             fmt::format(format, std::forward<Args>(args)...));
  }
  void compare(const api::Object& about, const char* what, std::int64_t is, std::int64_t wanted) {
    if (is != wanted) report_error(about, "{} {}, not {}", is, what, wanted);
  }
};

void load(app::Cluster& cluster, const client::Ref& ref, State& state) {
  auto list = cluster.run(cluster.client().list(ref, {}));
  if (!list) return;  // its CRD does not exist
  for (ObjectPtr& object : list->items) {
    state.by_uid[object->uid()] = object;
    state.all[ref.resource].push_back(std::move(object));
  }
}

State load_all(app::Cluster& cluster) {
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

bool over(const api::Object& pod) {
  const std::string& phase = pod["status"]["phase"].as_string();
  return phase == "Succeeded" || phase == "Failed";
}

bool is_true(const api::Object& object, std::string_view type) {
  return std::ranges::any_of(object["status"]["conditions"].items(), [type](const Value& c) {
    return c["type"].as_string() == type && c["status"].as_string() == "True";
  });
}

// Those of the kind `plural` that this object controls.
std::vector<ObjectPtr> controlled(State& state, const std::string& plural, const api::Object& by) {
  std::vector<ObjectPtr> out;
  for (const ObjectPtr& o : state.of(plural)) {
    const Value* owner = api::controller_of(o->root());
    if (owner && (*owner)["uid"].as_string() == by.uid()) out.push_back(o);
  }
  return out;
}

// A range of addresses stays as long as a Service has one of them.
bool range_in_use(State& state, const api::Object& object) {
  if (object.kind() != "ServiceCIDR") return false;
  const std::string& range = object["spec"]["cidrs"][std::size_t{0}].as_string();
  const std::string start = range.substr(0, range.rfind('.'));
  return std::ranges::any_of(state.of("ipaddresses"),
                             [&](const ObjectPtr& a) { return a->name().starts_with(start); });
}

void nothing_is_stuck(State& state) {
  for (const auto& [uid, object] : state.by_uid) {
    if (object->deleting() && !range_in_use(state, *object)) {
      state.report_error(*object, "is being deleted for ever, finalizers {}",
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

void replicas_are_right(State& state) {
  for (const char* plural : {"replicasets", "replicationcontrollers", "statefulsets"}) {
    for (const ObjectPtr& set : state.of(plural)) {
      const auto pods = controlled(state, "pods", *set);
      const auto running = std::ranges::count_if(pods, [](const auto& p) { return !over(*p); });
      state.compare(*set, "pods run", running, (*set)["spec"]["replicas"].as_int());
      state.compare(*set, "replicas in its status", (*set)["status"]["replicas"].as_int(), running);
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
      if (!templates.insert(api::to_json(pod)).second) {
        state.report_error(*deployment, "two ReplicaSets of one template");
      }
    }
    state.compare(*deployment, "replicas of its sets", has, wanted);
    state.compare(*deployment, "updated replicas",
                  (*deployment)["status"]["updatedReplicas"].as_int(), wanted);
    state.compare(*deployment, "generation seen",
                  (*deployment)["status"]["observedGeneration"].as_int(), deployment->generation());
  }
}

void daemons_and_jobs_are_right(State& state) {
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
    if (!is_true(*job, "Complete")) state.report_error(*job, "is not complete");
    state.compare(*job, "succeeded", (*job)["status"]["succeeded"].as_int(),
                  (*job)["spec"]["completions"].as_int(1));
  }
}

void claims_are_right(State& state) {
  std::map<std::string, int> promised;
  for (const ObjectPtr& volume : state.of("persistentvolumes")) {
    const std::string& uid = (*volume)["spec"]["claimRef"]["uid"].as_string();
    if (uid.empty()) continue;
    ++promised[uid];
    if (!state.by_uid.contains(uid)) state.report_error(*volume, "its claim is gone");
  }
  for (const ObjectPtr& claim : state.of("persistentvolumeclaims")) {
    const std::string& phase = (*claim)["status"]["phase"].as_string();
    state.compare(*claim, "volumes for it", promised[claim->uid()], phase == "Bound" ? 1 : 0);
  }
  for (const ObjectPtr& pod : state.of("pods")) {
    const auto wanted = (*pod)["spec"]["resourceClaims"].size();
    const auto has = controlled(state, "resourceclaims", *pod).size();
    if (!over(*pod)) {
      state.compare(*pod, "claims for devices", static_cast<std::int64_t>(has),
                    static_cast<std::int64_t>(wanted));
    }
  }
  std::set<std::string> taken;
  for (const ObjectPtr& claim : state.of("resourceclaims")) {
    for (const Value& d : (*claim)["status"]["allocation"]["devices"]["results"].items()) {
      if (!taken.insert(d["device"].as_string()).second) {
        state.report_error(*claim, "its device {} is somebody else's too", d["device"].as_string());
      }
    }
  }
}

void services_lead_to_their_pods(State& state) {
  for (const ObjectPtr& service : state.of("services")) {
    const Value& selector = (*service)["spec"]["selector"];
    if (selector.empty()) continue;
    std::multiset<std::string> wanted;
    for (const ObjectPtr& pod : state.of("pods")) {
      const bool fits = pod->ns() == service->ns() && pod->labels()["app"] == selector["app"];
      if (fits && !over(*pod) && is_true(*pod, "Ready")) {
        wanted.insert((*pod)["status"]["podIP"].as_string());
      }
    }
    std::multiset<std::string> found;
    for (const ObjectPtr& slice : state.of("endpointslices")) {
      const std::string& of = slice->labels()["kubernetes.io/service-name"].as_string();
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

void counts_are_right(State& state) {
  for (const ObjectPtr& quota : state.of("resourcequotas")) {
    const auto pods = std::ranges::count_if(
        state.of("pods"), [&](const auto& p) { return p->ns() == quota->ns() && !over(*p); });
    state.compare(*quota, "pods counted",
                  std::atoll((*quota)["status"]["used"]["pods"].as_string().c_str()), pods);
  }
  for (const ObjectPtr& budget : state.of("poddisruptionbudgets")) {
    const ObjectPtr web = state.find("deployments", budget->ns(), budget->name());
    state.compare(*budget, "pods expected", (*budget)["status"]["expectedPods"].as_int(),
                  web ? (*web)["spec"]["replicas"].as_int() : 0);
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
      state.report_error(*ns, "no certificate of the cluster");
    }
  }
}

}  // namespace

std::vector<std::string> evaluate(app::Cluster& cluster) {
  State state = load_all(cluster);
  nothing_is_stuck(state);
  replicas_are_right(state);
  daemons_and_jobs_are_right(state);
  claims_are_right(state);
  services_lead_to_their_pods(state);
  counts_are_right(state);
  return std::move(state.error_messages);
}

}  // namespace skiff::sim
