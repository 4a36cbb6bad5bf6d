#include "admission/plugins.hpp"

#include "errors.hpp"
#include "skiff/api/helpers/views.hpp"
#include "strategy/strategy.hpp"

namespace skiff::registry::admission {
namespace {

// One plugin. Either phase may be null.
struct Entry {
  Plugin plugin;
  bool (*handles)(const api::Resource& stored);
  Result<void> (*mutate)(Call& call, Value& doc, const Value* old);
  Result<void> (*validate)(Call& call, const AdmissionRequest& request);
};

bool any_kind(const api::Resource&) { return true; }
bool is_pods(const api::Resource& r) { return r.is("", "pods"); }
bool is_nodes(const api::Resource& r) { return r.is("", "nodes"); }
bool is_services(const api::Resource& r) { return r.is("", "services"); }
bool is_events(const api::Resource& r) { return r.is("", "events"); }
bool is_claims(const api::Resource& r) { return r.is("", "persistentvolumeclaims"); }
bool is_ingresses(const api::Resource& r) { return r.is("networking.k8s.io", "ingresses"); }
bool is_limited(const api::Resource& r) { return is_pods(r) || is_claims(r); }
bool has_priority(const api::Resource& r) {
  return is_pods(r) || r.is("scheduling.k8s.io", "priorityclasses");
}
bool is_storage(const api::Resource& r) {
  return is_claims(r) || r.is("", "persistentvolumes") ||
         r.is("storage.k8s.io", "volumeattributesclasses");
}

template <auto step>
Result<void> on_create(Call& call, Value& doc, const Value* old) {
  return old ? Result<void>() : step(call, doc);
}

template <auto step>
Result<void> on_every_write(Call&, Value& doc, const Value*) {
  step(doc);
  return {};
}

Result<void> require_namespace(Call& call, Value& doc) {
  return namespace_usable(call, api::object_meta(doc).name());
}

// NamespaceLifecycle includes this check.
Result<void> require_existing_namespace(Call& call, Value& doc) {
  return call.core.has(Plugin::namespace_lifecycle) ? Result<void>() : require_namespace(call, doc);
}

Result<void> set_pull_policies(Call&, Value& pod, const Value* old) {
  pull_always(pod, old);
  return {};
}

Result<void> validate_pull_policies(Call& call, const AdmissionRequest& request) {
  if (!request.object || !call.target.subresource.empty()) return {};
  return check_pull_policies(call, *request.object, request.old);
}

Result<void> apply_limit_ranges(Call& call, Value& doc, const Value* old) {
  return old && is_pods(call.resource) ? Result<void>() : limit_ranges(call, doc);
}

Result<void> validate_secrets(Call& call, const AdmissionRequest& request) {
  const bool ephemeral = call.target.subresource == "ephemeralcontainers";
  const bool creates = call.target.subresource.empty() && !request.old;
  if (!request.object || !(ephemeral || creates)) return {};
  return mountable_secrets(call, *request.object, ephemeral);
}

Result<void> apply_priority(Call& call, Value& doc, const Value* old) {
  if (!is_pods(call.resource)) return kinds::check_default_priority_class(call, doc);
  return on_create<priority>(call, doc, old);
}

Result<void> apply_topology(Call& call, Value& pod) {
  copy_topology(call.core, api::corev1::Pod(pod).spec().node_name(), pod);
  return {};
}

Result<void> limit_event_rate(Call& call, const AdmissionRequest& request) {
  if (!request.object || !call.target.subresource.empty()) return {};
  return call.core.event_rate.admit(request, call.core.env.clock->now());
}

Result<void> deny_all(Call& call, const AdmissionRequest&) {
  return errors::forbidden(call.resource, call.target.name,
                           "admission control is denying all modifications");
}

Result<void> charge_quota(Call& call, const AdmissionRequest& request) {
  return call.core.quotas.admit(call, request);
}

// Each phase runs from top to bottom. ResourceQuota is last, because it reserves usage.
constexpr Entry kOrder[] = {
    {Plugin::namespace_lifecycle, any_kind, on_create<require_namespace>, nullptr},
    {Plugin::namespace_exists, any_kind, on_create<require_existing_namespace>, nullptr},
    {Plugin::pod_security, any_kind, nullptr, pod_security},
    {Plugin::always_deny, any_kind, nullptr, deny_all},
    {Plugin::always_pull_images, is_pods, set_pull_policies, validate_pull_policies},
    {Plugin::limit_ranger, is_limited, apply_limit_ranges, check_resized_limits},
    {Plugin::service_account, is_pods, on_create<service_account>, validate_secrets},
    {Plugin::priority, has_priority, apply_priority, nullptr},
    {Plugin::runtime_class, is_pods, on_create<runtime_class>, nullptr},
    {Plugin::default_toleration_seconds, is_pods, on_every_write<default_tolerations>, nullptr},
    {Plugin::limit_pod_hard_anti_affinity_topology, is_pods, limit_anti_affinity, nullptr},
    {Plugin::pod_node_selector, is_pods, on_create<restrict_nodes>, nullptr},
    {Plugin::pod_toleration_restriction, is_pods, restrict_tolerations, nullptr},
    {Plugin::extended_resource_toleration, is_pods, on_every_write<tolerate_devices>, nullptr},
    {Plugin::pod_topology_labels, is_pods, on_create<apply_topology>, nullptr},
    {Plugin::pod_resize_validator, is_pods, nullptr, check_pod_resize},
    {Plugin::taint_nodes_by_condition, is_nodes, on_create<kinds::taint_unready_node>, nullptr},
    {Plugin::storage_object_in_use_protection, is_storage, on_create<kinds::protect_storage>,
     nullptr},
    {Plugin::default_storage_class, is_claims, on_create<kinds::default_storage_class>, nullptr},
    {Plugin::persistent_volume_claim_resize, is_claims, nullptr, check_claim_resize},
    {Plugin::default_ingress_class, is_ingresses, on_create<kinds::default_ingress_class>, nullptr},
    {Plugin::deny_service_external_ips, is_services, nullptr, check_external_ips},
    {Plugin::event_rate_limit, is_events, nullptr, limit_event_rate},
    {Plugin::resource_quota, any_kind, nullptr, charge_quota},
};

bool applies(const Entry& entry, const Call& call) {
  return call.core.has(entry.plugin) && entry.handles(call.resource);
}

}  // namespace

Result<void> mutate(Call& call, Value& doc, const Value* old) {
  if (const auto prepare = strategy_of(call.resource).before_admission) prepare(call, doc, old);
  for (const Entry& entry : kOrder) {
    if (entry.mutate && applies(entry, call)) SKIFF_CHECK(entry.mutate(call, doc, old));
  }
  return {};
}

Result<void> validate(Call& call, const AdmissionRequest& request) {
  if (call.context.bootstrap) return {};
  for (const Entry& entry : kOrder) {
    if (entry.validate && applies(entry, call)) SKIFF_CHECK(entry.validate(call, request));
  }
  return {};
}

}  // namespace skiff::registry::admission
