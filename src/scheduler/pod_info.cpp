// Extracts the pod fields that the scheduler needs.
#include "skiff/scheduler/pod_info.hpp"

#include "skiff/api/helpers/pod.hpp"
#include "skiff/api/pod_resources.hpp"

namespace skiff::scheduler {
namespace {

using api::LabelSelector;
using api::Value;

// matchLabelKeys and mismatchLabelKeys (KEP-3633) add the incoming pod's own label values to the
// selector.
void add_label_keys(LabelSelector& selector, const Value& keys, const Value& labels,
                    LabelSelector::Operator op) {
  for (const Value& key : keys.items()) {
    const Value* value = labels.find(key.as_string());
    if (value != nullptr) selector.add({key.as_string(), op, {value->as_string()}});
  }
}

AffinityTerm affinity_term(const Value& term, const PodInfo& pod) {
  AffinityTerm out;
  if (auto selector = LabelSelector::from(term["labelSelector"]))
    out.selector = std::move(*selector);
  add_label_keys(out.selector, term["matchLabelKeys"], pod.labels, LabelSelector::Operator::in);
  add_label_keys(out.selector, term["mismatchLabelKeys"], pod.labels,
                 LabelSelector::Operator::not_in);
  for (const Value& ns : term["namespaces"].items()) out.namespaces.push_back(ns.as_string());
  if (term.has("namespaceSelector")) {
    if (auto selector = LabelSelector::from(term["namespaceSelector"])) {
      out.ns_selector = std::move(*selector);
    }
  } else if (out.namespaces.empty()) {
    out.namespaces.push_back(pod.key.ns);
  }
  out.topology_key = term["topologyKey"].as_string();
  return out;
}

std::vector<AffinityTerm> affinity_terms(const Value& list, const PodInfo& pod) {
  std::vector<AffinityTerm> out;
  for (const Value& item : list.items()) {
    const bool weighted = item.has("podAffinityTerm");
    out.push_back(affinity_term(weighted ? item["podAffinityTerm"] : item, pod));
    if (weighted) out.back().weight = item["weight"].as_int();
  }
  return out;
}

Resources to_resources(const api::ResourceList& amounts) {
  Resources r;
  for (const auto& [name, amount] : amounts) {
    if (name == "cpu") {
      r.milli_cpu = amount.milli_value();
    } else if (name == "memory") {
      r.memory = amount.value();
    } else if (name == "ephemeral-storage") {
      r.ephemeral_storage = amount.value();
    } else if (name == "pods") {
      r.pods = amount.value();
    } else {
      r.scalar[name] = amount.value();
    }
  }
  return r;
}

const api::ResourceOptions& scoring_defaults() {
  static const api::ResourceOptions options{
      .container_defaults = api::amounts_of(Value::object({{"cpu", "100m"}, {"memory", "200Mi"}}))};
  return options;
}

void collect_ports(const Value& spec, std::vector<HostPort>& out) {
  for (const char* list : {"containers", "initContainers"}) {
    for (const Value& c : spec[list].items()) {
      if (list[0] == 'i' && !api::is_sidecar(c)) continue;
      for (const Value& p : c["ports"].items()) {
        if (p["hostPort"].as_int() <= 0) continue;
        out.push_back({std::string(p["protocol"].as_string_or("TCP")),
                       std::string(p["hostIP"].as_string_or("0.0.0.0")), p["hostPort"].as_int()});
      }
    }
  }
  // NodePorts searches them.
  std::ranges::sort(out, {}, [](const HostPort& p) { return std::tie(p.protocol, p.port, p.ip); });
}

// Normalizes an image name to the form in the node status.
std::string with_tag(const std::string& image) {
  const std::size_t slash = image.rfind('/');
  const std::size_t colon = image.rfind(':');
  const bool tagged = colon != std::string::npos && (slash == std::string::npos || colon > slash);
  return tagged ? image : image + ":latest";
}

std::vector<std::string> claims_of(const api::Object& pod) {
  std::vector<std::string> out;
  for (const Value& volume : pod["spec"]["volumes"].items()) {
    const std::string& claim = volume["persistentVolumeClaim"]["claimName"].as_string();
    if (!claim.empty()) out.push_back(claim);
    // The claim of an ephemeral volume is made for it, under this name.
    if (volume["ephemeral"].is_object()) {
      out.push_back(pod.name() + "-" + volume["name"].as_string());
    }
  }
  return out;
}

// Names that a term requires of its node; nothing when it leaves the name open.
std::optional<std::vector<std::string>> names_of(const api::NodeSelectorTerm& term) {
  for (const LabelSelector::Requirement& r : term.fields) {
    if (r.key == "metadata.name" && r.op == LabelSelector::Operator::in) return r.values;
  }
  return std::nullopt;
}

std::vector<std::string> pinned(const std::vector<api::NodeSelectorTerm>& terms) {
  std::vector<std::string> out;
  for (const api::NodeSelectorTerm& term : terms) {
    const auto names = names_of(term);
    if (!names) return {};
    for (const std::string& name : *names) {
      if (std::find(out.begin(), out.end(), name) == out.end()) out.push_back(name);
    }
  }
  return out;
}

}  // namespace

SpreadConstraint SpreadConstraint::parse(const Value& c) {
  SpreadConstraint out;
  out.max_skew = c["maxSkew"].as_int(1);
  out.topology_key = c["topologyKey"].as_string();
  out.hard = c["whenUnsatisfiable"].as_string() != "ScheduleAnyway";
  if (auto selector = LabelSelector::from(c["labelSelector"])) out.selector = std::move(*selector);
  out.min_domains = c["minDomains"].as_int(1);
  out.honor_affinity = c["nodeAffinityPolicy"].as_string_or("Honor") == "Honor";
  out.honor_taints = c["nodeTaintsPolicy"].as_string_or("Ignore") == "Honor";
  return out;
}

void Resources::add(const Resources& o) {
  milli_cpu += o.milli_cpu;
  memory += o.memory;
  ephemeral_storage += o.ephemeral_storage;
  for (const auto& [name, amount] : o.scalar) scalar[name] += amount;
}

void Resources::subtract(const Resources& o) {
  milli_cpu -= o.milli_cpu;
  memory -= o.memory;
  ephemeral_storage -= o.ephemeral_storage;
  for (const auto& [name, amount] : o.scalar) scalar[name] -= amount;
}

Resources Resources::parse(const Value& quantities) {
  return to_resources(api::amounts_of(quantities));
}

bool HostPort::conflicts(const HostPort& o) const {
  const auto any = [](const std::string& address) {
    return address.empty() || address == "0.0.0.0";
  };
  return port == o.port && protocol == o.protocol && (ip == o.ip || any(ip) || any(o.ip));
}

PodInfo::PodInfo(api::ObjectPtr pod) : object(std::move(pod)) {
  const Value& root = object->root();
  const Value& spec = root["spec"];
  key = object->key();
  uid = object->uid();
  node_name = spec["nodeName"].as_string();
  scheduler_name = spec["schedulerName"].as_string();
  if (const Value* owner = api::controller_of(root)) controller_uid = (*owner)["uid"].as_string();
  priority = spec["priority"].as_int();
  can_preempt = spec["preemptionPolicy"].as_string() != "Never";
  nominated_node = root["status"]["nominatedNodeName"].as_string();
  start_time = root["status"]["startTime"].as_string();
  terminal = api::is_pod_terminal(root);
  deleting = object->deleting();
  gated = !spec["schedulingGates"].empty();
  labels = object->labels();
  requests = to_resources(api::pod_requests(root));
  nonzero_requests = to_resources(api::pod_requests(root, scoring_defaults()));
  collect_ports(spec, host_ports);
  pvc_names = claims_of(*object);
  for (const char* list : {"initContainers", "containers"}) {
    for (const Value& c : spec[list].items()) images.push_back(with_tag(c["image"].as_string()));
  }
  for (const Value& t : spec["tolerations"].items()) {
    tolerations.push_back(Toleration::parse(t));
  }
  node_affinity = api::PodNodeAffinity::parse(spec);
  if (const auto& required = node_affinity.terms.required) pinned_nodes = pinned(*required);
  const Value& with = spec["affinity"]["podAffinity"];
  const Value& against = spec["affinity"]["podAntiAffinity"];
  required_affinity_terms =
      affinity_terms(with["requiredDuringSchedulingIgnoredDuringExecution"], *this);
  required_anti_affinity_terms =
      affinity_terms(against["requiredDuringSchedulingIgnoredDuringExecution"], *this);
  preferred_affinity_terms =
      affinity_terms(with["preferredDuringSchedulingIgnoredDuringExecution"], *this);
  preferred_anti_affinity_terms =
      affinity_terms(against["preferredDuringSchedulingIgnoredDuringExecution"], *this);
  for (const Value& c : spec["topologySpreadConstraints"].items()) {
    spread_constraints.push_back(SpreadConstraint::parse(c));
    add_label_keys(spread_constraints.back().selector, c["matchLabelKeys"], labels,
                   LabelSelector::Operator::in);
  }
}

bool PodInfo::same_template(const PodInfo& other) const {
  const auto projected = [](const PodInfo& p) {
    return std::tie(p.controller_uid, p.key.ns, p.priority, p.labels, p.requests,
                    p.nonzero_requests, p.host_ports, p.images, p.node_name);
  };
  const auto terms = [](const PodInfo& p) {
    const Value& spec = (*p.object)["spec"];
    return std::tie(spec["tolerations"], spec["nodeSelector"], spec["affinity"],
                    spec["topologySpreadConstraints"]);
  };
  return projected(*this) == projected(other) && terms(*this) == terms(other);
}

bool PodInfo::tolerates(const Taint& taint) const {
  return std::any_of(tolerations.begin(), tolerations.end(),
                     [&](const Toleration& t) { return t.tolerates(taint); });
}

}  // namespace skiff::scheduler
