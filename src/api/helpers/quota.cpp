// Computes ResourceQuota usage.
#include "skiff/api/quota.hpp"

#include "skiff/api/editors/core.hpp"
#include "skiff/api/helpers/extended_resources.hpp"
#include "skiff/api/helpers/pod.hpp"
#include "skiff/api/helpers/views.hpp"
#include "skiff/api/selector.hpp"
#include "skiff/api/views/resource.hpp"
#include "skiff/api/volume_match.hpp"
#include "skiff/lib/base/seconds.hpp"
#include "skiff/lib/base/text.hpp"

namespace skiff::api {
namespace {

constexpr std::string_view kCount = "count/";
constexpr std::string_view kRequests = "requests.";
constexpr std::string_view kLimits = "limits.";
constexpr std::string_view kStorageClassInfix = ".storageclass.storage.k8s.io/";
constexpr std::string_view kDevices = ".deviceclass.resource.k8s.io/devices";
// The maximum devices per request. Allocation mode "All" is charged this amount.
constexpr std::int64_t kMaxDevices = 32;

const Quantity kOne = Quantity::of(1);

bool is_pods(const GroupResource& group_resource) {
  return group_resource.group.empty() && group_resource.resource == "pods";
}

// Resources with a legacy quota name that predates the count/ prefix.
bool has_legacy_quota_name(std::string_view plural) {
  for (const std::string_view name : {"configmaps", "persistentvolumeclaims", "pods", "secrets",
                                      "replicationcontrollers", "resourcequotas", "services"}) {
    if (plural == name) return true;
  }
  return false;
}

std::string count_name(const GroupResource& group_resource) {
  std::string name = std::string(kCount) + group_resource.resource;
  if (!group_resource.group.empty()) name += "." + group_resource.group;
  return name;
}

bool is_compute(std::string_view name) {
  return name == "cpu" || name == "memory" || name == "ephemeral-storage" ||
         name.starts_with("hugepages-");
}

// Requests and limits have separate quotas; a bare "cpu" means requests. Extended resources have a
// quota only for requests.
void add_pod(const Value& pod, ResourceList& out) {
  const auto& phase = corev1::Pod(pod).status().phase();
  if (is_terminal_phase(phase)) return;
  out.emplace("pods", kOne);
  for (const auto& [name, quantity] : pod_requests(pod)) {
    out[std::string(kRequests) + name] = quantity;
    if (is_compute(name)) out[name] = quantity;
  }
  for (const auto& [name, quantity] : pod_limits(pod)) {
    if (is_compute(name)) out[std::string(kLimits) + name] = quantity;
  }
}

void add_service(corev1::Service service, ResourceList& out) {
  const auto spec = service.spec();
  const auto type = spec.type();
  const bool is_load_balancer = type == corev1::ServiceType::kLoadBalancer;
  auto ports = static_cast<std::int64_t>(spec.ports().size());
  if (type != corev1::ServiceType::kNodePort && !is_load_balancer) ports = 0;
  if (is_load_balancer && spec.has_allocate_load_balancer_node_ports() &&
      !spec.allocate_load_balancer_node_ports()) {
    ports = std::ranges::count_if(spec.ports(), [](auto port) { return port.node_port() != 0; });
  }
  out["services.nodeports"] = Quantity::of(ports);
  out["services.loadbalancers"] = Quantity::of(is_load_balancer ? 1 : 0);
}

void add_claim(corev1::PersistentVolumeClaim claim, ResourceList& out) {
  const std::string storage_class = storage_class_of(claim);
  const std::string class_prefix = storage_class + std::string(kStorageClassInfix);
  if (!storage_class.empty()) out[class_prefix + "persistentvolumeclaims"] = kOne;
  ResourceList storage = amounts_of(claim.spec().resources().requests().json());
  // Include storage allocated by a partially failed expansion.
  merge_max(storage, amounts_of(claim.status().allocated_resources().json()));
  const auto at = storage.find("storage");
  if (at == storage.end()) return;
  const Quantity bytes = Quantity::of(at->second.value(), at->second.format());
  out["requests.storage"] = bytes;
  if (!storage_class.empty()) out[class_prefix + "requests.storage"] = bytes;
}

void add_devices(resourcev1::ResourceClaim claim, ResourceList& out) {
  const auto requested = [](auto request) {
    std::int64_t count = request.count() == 0 ? 1 : request.count();
    if (request.allocation_mode() == resourcev1::DeviceAllocationMode::kAll) count = kMaxDevices;
    const std::string name = request.device_class_name() + std::string(kDevices);
    return ResourceList{{name, Quantity::of(count)}};
  };
  for (const auto request : claim.spec().devices().requests()) {
    if (request.has_exactly()) add(out, requested(request.exactly()));
    // Any one subrequest may be chosen, so the largest of each class counts.
    ResourceList largest;
    for (const auto subrequest : request.first_available())
      merge_max(largest, requested(subrequest));
    add(out, largest);
  }
}

bool crosses_namespaces(const Value& pod) {
  const auto affinity = corev1::Pod(pod).spec().affinity();
  const auto crosses = [](corev1::PodAffinityTerm term) {
    return !term.namespaces().empty() || term.has_namespace_selector();
  };
  const auto any_crosses = [&](auto side) {
    return std::ranges::any_of(side.required_during_scheduling_ignored_during_execution(),
                               crosses) ||
           std::ranges::any_of(side.preferred_during_scheduling_ignored_during_execution(), crosses,
                               &corev1::WeightedPodAffinityTerm::pod_affinity_term);
  };
  return any_crosses(affinity.pod_affinity()) || any_crosses(affinity.pod_anti_affinity());
}

// Whether the scope's requirement matches one of `names` or, if there are none, an absent name.
bool scope_selects(const Value& scope, std::string_view name,
                   const std::vector<std::string>& names) {
  Value expression = scope;  // has an operator and values
  edit<metav1::LabelSelectorRequirement>(expression).set_key(name);
  const auto requirement = LabelSelector::requirement(expression);
  if (!requirement) return false;
  const auto matches = [&](const Value& labels) {
    return LabelSelector::matches(*requirement, labels);
  };
  if (names.empty()) return matches(Value::object());
  return std::any_of(names.begin(), names.end(), [&](const std::string& n) {
    return matches(Value::object({{name, Value(n)}}));
  });
}

std::vector<std::string> attribute_classes(corev1::PersistentVolumeClaim claim) {
  std::vector<std::string> out;
  for (const String* name :
       {&claim.spec().volume_attributes_class_name(),
        &claim.status().current_volume_attributes_class_name(),
        &claim.status().modify_volume_status().target_volume_attributes_class_name()}) {
    if (!name->empty()) out.push_back(*name);
  }
  return out;
}

bool in_all_scopes(const GroupResource& group_resource, const Value& object, const Value& spec) {
  return std::ranges::all_of(quota_scopes(spec), [&](const Value& scope) {
    return in_quota_scope(group_resource, object, scope);
  });
}

}  // namespace

bool in_quota_scope(const GroupResource& group_resource, const Value& object, const Value& scope) {
  using Scope = corev1::ResourceQuotaScope;
  const Scope name = corev1::ScopedResourceSelectorRequirement(scope).scope_name();
  if (name == Scope::kVolumeAttributesClass) {
    return group_resource.resource == "persistentvolumeclaims" &&
           scope_selects(scope, name.str(),
                         attribute_classes(corev1::PersistentVolumeClaim(object)));
  }
  if (!is_pods(group_resource)) return false;
  const corev1::Pod pod(object);
  const bool has_deadline =
      pod.spec().has_active_deadline_seconds() && pod.spec().active_deadline_seconds() >= 0;
  const bool best_effort = pod.status().qos_class() == "BestEffort";
  if (name == Scope::kTerminating) return has_deadline;
  if (name == Scope::kNotTerminating) return !has_deadline;
  if (name == Scope::kBestEffort) return best_effort;
  if (name == Scope::kNotBestEffort) return !best_effort;
  if (name == Scope::kCrossNamespacePodAffinity) return crosses_namespaces(object);
  if (name != Scope::kPriorityClass) return false;
  const auto& priority = pod.spec().priority_class_name();
  return scope_selects(
      scope, name.str(),
      priority.empty() ? std::vector<std::string>() : std::vector<std::string>{priority});
}

std::vector<Value> quota_scopes(const Value& spec) {
  const corev1::ResourceQuotaSpec view(spec);
  std::vector<Value> out;
  for (const auto name : view.scopes()) {
    const auto scope = edit<corev1::ScopedResourceSelectorRequirement>(out.emplace_back());
    scope.set_scope_name(name).set_operator("Exists");
  }
  for (const auto scope : view.scope_selector().match_expressions()) out.push_back(scope.json());
  return out;
}

std::optional<GroupResource> quota_group_resource(std::string_view resource) {
  if (resource.starts_with(kCount)) {
    resource.remove_prefix(kCount.size());
    if (resource == "events" || resource == "events.events.k8s.io") return std::nullopt;
    const std::size_t dot = resource.find('.');
    if (dot == std::string_view::npos) return GroupResource{"", std::string(resource)};
    return GroupResource{std::string(resource.substr(dot + 1)),
                         std::string(resource.substr(0, dot))};
  }
  if (resource.ends_with(kDevices)) return GroupResource{"resource.k8s.io", "resourceclaims"};
  for (const char* name : {"requests.storage", "persistentvolumeclaims"}) {
    if (resource == name || resource.ends_with(std::string(kStorageClassInfix) + name))
      return GroupResource{"", "persistentvolumeclaims"};
  }
  if (resource.starts_with("services.")) return GroupResource{"", "services"};
  if (has_legacy_quota_name(resource)) return GroupResource{"", std::string(resource)};
  if (is_compute(resource) || resource.starts_with(kRequests)) return GroupResource{"", "pods"};
  if (resource.starts_with(kLimits) && is_compute(resource.substr(kLimits.size()))) {
    return GroupResource{"", "pods"};
  }
  return std::nullopt;
}

ResourceList quota_usage(const GroupResource& group_resource, const Value& object) {
  ResourceList out{{count_name(group_resource), kOne}};
  if (group_resource.group == "resource.k8s.io" && group_resource.resource == "resourceclaims")
    add_devices(resourcev1::ResourceClaim(object), out);
  if (!group_resource.group.empty()) return out;
  if (group_resource.resource == "pods") {
    add_pod(object, out);
    return out;
  }
  if (has_legacy_quota_name(group_resource.resource)) out[group_resource.resource] = kOne;
  if (group_resource.resource == "services") add_service(corev1::Service(object), out);
  if (group_resource.resource == "persistentvolumeclaims")
    add_claim(corev1::PersistentVolumeClaim(object), out);
  return out;
}

bool is_only_counted(const GroupResource& group_resource) {
  const auto& [group, resource] = group_resource;
  if (group == "resource.k8s.io") return resource != "resourceclaims";
  return !group.empty() ||
         (resource != "pods" && resource != "services" && resource != "persistentvolumeclaims");
}

bool is_extended_quota(std::string_view resource) {
  return resource.starts_with(kRequests) && resource.find('/') != std::string_view::npos &&
         quota_group_resource(resource) == GroupResource{"", "pods"};
}

ResourceList claimed_extended_resources(
    const std::vector<ObjectPtr>& claims, const std::vector<ObjectPtr>& device_classes,
    const std::function<ObjectPtr(const std::string&)>& find_pod) {
  std::multimap<std::string, std::string> names;  // the quota name of a class -> of its resources
  for (const auto& [resource, device_class] : extended_resource_classes(device_classes)) {
    names.emplace(device_class + std::string(kDevices), std::string(kRequests) + resource);
  }
  // Anyone can set the annotation, so a pod's claims are exempt only up to what the pod is charged.
  std::map<std::string, ResourceList> exempt;  // by pod UID
  ResourceList out;
  for (const ObjectPtr& claim : claims) {
    ResourceList none;
    ResourceList* charged = &none;
    if (const Value* reference = controller_of(claim->root());
        reference != nullptr && claim->annotations().has(kExtendedResourceClaim)) {
      const metav1::OwnerReference owner(*reference);
      if (const ObjectPtr pod = find_pod(owner.name()); pod && pod->uid() == owner.uid()) {
        const auto [entry, first] = exempt.try_emplace(pod->uid());
        charged = &entry->second;
        if (first) add_pod(pod->root(), *charged);
      }
    }
    ResourceList devices;
    add_devices(resourcev1::ResourceClaim(claim->root()), devices);
    for (const auto& [device_class, count] : devices) {
      for (auto [at, end] = names.equal_range(device_class); at != end; ++at) {
        const Quantity covered = std::min(count, (*charged)[at->second]);
        (*charged)[at->second] -= covered;
        out[at->second] += count - covered;
      }
    }
  }
  return out;
}

QuotaTally::QuotaTally(Value spec) : spec_(std::move(spec)) {
  for (const Member& m : corev1::ResourceQuotaSpec(spec_).hard().members()) {
    auto group_resource = quota_group_resource(m.name);
    if (!group_resource) continue;
    group_resources_.insert(std::move(*group_resource));
    used_.emplace(m.name, Quantity());
  }
}

bool QuotaTally::has_scopes() const {
  const corev1::ResourceQuotaSpec spec(spec_);
  return !spec.scopes().empty() || !spec.scope_selector().match_expressions().empty();
}

ResourceList QuotaTally::usage_of(const GroupResource& group_resource, const Value& object) const {
  if (!group_resources_.contains(group_resource) || !in_all_scopes(group_resource, object, spec_))
    return {};
  ResourceList usage = quota_usage(group_resource, object);
  std::erase_if(usage, [&](const auto& entry) { return !used_.contains(entry.first); });
  return usage;
}

bool QuotaTally::apply(const ResourceList& removed, const ResourceList& added) {
  if (removed == added) return false;
  for (const auto& [name, quantity] : removed) used_[name] -= quantity;
  for (const auto& [name, quantity] : added) used_[name] += quantity;
  return true;
}

bool QuotaTally::change(const GroupResource& group_resource, const Value* before,
                        const Value* after) {
  if (!group_resources_.contains(group_resource)) return false;
  ResourceList removed;
  ResourceList added;
  if (before != nullptr) {
    // A terminating pod's usage may already have been released.
    const auto at = is_pods(group_resource) ? terminating_.find(object_meta(*before).uid())
                                            : terminating_.end();
    if (at == terminating_.end()) {
      removed = usage_of(group_resource, *before);
    } else {
      removed = std::move(at->second.usage);
      terminating_.erase(at);
    }
  }
  if (after != nullptr) {
    added = usage_of(group_resource, *after);
    const auto metadata = object_meta(*after);
    const auto grace = metadata.deletion_grace_period_seconds();
    const auto deleted = parse_clamped_time(metadata.deletion_timestamp());
    if (is_pods(group_resource) && deleted && metadata.has_deletion_grace_period_seconds() &&
        !added.empty()) {
      const WallTime stuck = *deleted + clamped_seconds(grace);
      terminating_[metadata.uid()] = {stuck, added};
    }
  }
  return apply(removed, added);
}

ResourceList QuotaTally::increase(const GroupResource& group_resource, const Value* before,
                                  const Value* after) const {
  if (after == nullptr) return {};
  ResourceList added = usage_of(group_resource, *after);
  if (before != nullptr && !added.empty()) {
    for (const auto& [name, quantity] : usage_of(group_resource, *before)) {
      if (const auto at = added.find(name); at != added.end()) at->second -= quantity;
    }
  }
  std::erase_if(added, [](const auto& entry) { return !(entry.second > Quantity()); });
  return added;
}

bool QuotaTally::release_stuck_pods(WallTime now) {
  bool changed = false;
  for (auto& [uid, pod] : terminating_) {
    if (pod.stuck_from >= now) continue;
    // The object still exists, so it still counts toward object quotas.
    ResourceList rest = pod.usage;
    std::erase_if(rest, [](const auto& entry) { return !entry.first.starts_with(kCount); });
    changed = apply(pod.usage, rest) || changed;
    pod.usage = std::move(rest);
    pod.stuck_from = WallTime::max();
  }
  return changed;
}

std::optional<WallTime> QuotaTally::next_stuck_time() const {
  WallTime first = WallTime::max();
  for (const auto& [uid, pod] : terminating_) first = std::min(first, pod.stuck_from);
  if (first == WallTime::max()) return std::nullopt;
  return first;
}

std::string QuotaTally::missing_constraints(const Value& pod) const {
  const auto spec = corev1::Pod(pod).spec();
  const auto pod_level = spec.resources();
  if (!pod_level.requests().empty() || !pod_level.limits().empty()) return "";
  if (!in_all_scopes({"", "pods"}, pod, spec_)) return "";
  std::string out;
  for (const auto& [name, quantity] : used_) {
    std::string_view what = name;
    const bool limit = what.starts_with(kLimits);
    if (limit) what.remove_prefix(kLimits.size());
    if (what.starts_with(kRequests)) what.remove_prefix(kRequests.size());
    if (what != "cpu" && what != "memory") continue;
    std::vector<std::string> missing;
    for (const auto list : {spec.containers(), spec.init_containers()}) {
      for (const auto c : list) {
        if (!(limit ? c.resources().limits() : c.resources().requests()).contains(what)) {
          missing.push_back(c.name());
        }
      }
    }
    if (missing.empty()) continue;
    std::ranges::sort(missing);
    out += fmt::format("{}{} for: {}", out.empty() ? "" : "; ", name, join(missing, ","));
  }
  return out;
}

}  // namespace skiff::api
