// The functions that make up the built-in admission plugins. plugins.cpp says for which writes they
// run.
#pragma once

#include "core/core.hpp"
#include "core/errors.hpp"
#include "skiff/api/helpers/views.hpp"

namespace skiff::registry::admission {

// Rejects the write of `doc`, whose name may not have been generated yet.
inline Error forbid(const Call& call, const Value& doc, std::string_view reason) {
  const auto metadata = api::object_meta(doc);
  const auto& name = metadata.name().empty() ? metadata.generate_name() : metadata.name();
  return errors::forbidden(call.resource, name, reason);
}

Result<void> check_default_priority_class(Call& call, const Value& doc);
Result<void> taint_unready_node(Call& call, Value& doc);
Result<void> protect_storage(Call& call, Value& doc);
Result<void> default_storage_class(Call& call, Value& doc);
Result<void> default_ingress_class(Call& call, Value& doc);
Result<void> apply_service_account(Call& call, Value& pod);
Result<void> resolve_priority(Call& call, Value& pod);
Result<void> apply_runtime_class(Call& call, Value& pod);
Result<void> check_overhead(Call& call, const Value& pod);  // against its RuntimeClass
void add_default_tolerations(Value& pod);
// Placement constraints from the pod's namespace and requests.
Result<void> limit_anti_affinity(const Call& call, const Value& pod);
Result<void> apply_node_selector(const Call& call, Value& pod);
Result<void> restrict_tolerations(Call& call, Value& pod, const Value* old);
Result<void> check_tolerations(const Call& call, const Value& pod);  // against the allowed ones
// Adds to the pod's tolerations, and drops those that another one covers.
void merge_tolerations(Value& pod, const Value& extra);
void tolerate_extended_resources(Value& pod);
// Copies the node's zone and region to the labels of a Pod or Binding.
void copy_topology(const Core& core, std::string_view node, Value& doc);
// `old` is null for a new pod.
Result<void> force_pull_policy_always(Call& call, Value& pod, const Value* old);
Result<void> check_pull_policies(const Call& call, const Value& pod, const Value* old);
// The validating phase of the plugin ServiceAccount.
Result<void> check_service_account(Call& call, const AdmissionRequest& request);
bool is_mirror(const Value& pod);
Result<void> check_mirror_pod(const Call& call, const Value& pod);
// Returns the ServiceAccount that the pod names, or forbidden.
Result<ItemPtr> service_account_of(const Call& call, const Value& pod);
Result<void> check_declared_features(Call& call, const AdmissionRequest& request);
Result<void> check_pod_resize(Call& call, const AdmissionRequest& request);
Result<void> check_claim_resize(Call& call, const AdmissionRequest& request);
Result<void> check_external_ips(Call& call, const AdmissionRequest& request);
// Pod Security admission: checks pods against their namespace's policy, and validates the policy
// labels. Rejects or warns, on the final document.
Result<void> check_pod_security(Call& call, const AdmissionRequest& request);
Result<void> apply_default_limits(Call& call, Value& doc, const Value* old);
Result<void> check_limit_ranges(Call& call, const AdmissionRequest& request);
// Fail unless the namespace of the new object `doc` exists, or exists and is not terminating.
Result<void> require_namespace(Call& call, const Value& doc);
Result<void> require_active_namespace(Call& call, const Value& doc);
// Rejects an update in a missing namespace, and a Binding, Eviction or TokenRequest also in a
// terminating one.
Result<void> check_namespace_of_request(Call& call, const AdmissionRequest& request);

}  // namespace skiff::registry::admission
