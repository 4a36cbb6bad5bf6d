// kubectl describe for namespaces, quotas, storage, ServiceAccounts and RBAC.
#include <map>
#include <set>

#include "describe/description.hpp"
#include "skiff/api/helpers/claims.hpp"
#include "skiff/api/helpers/views.hpp"
#include "skiff/api/volume_match.hpp"
#include "skiff/lib/base/text.hpp"

namespace skiff::kubectl {
namespace {

namespace corev1 = api::corev1;
using api::Value;

void describe_quota_usage(Description& out, int level, corev1::ResourceQuota quota) {
  std::vector<std::string> scopes;
  for (const auto scope : quota.spec().scopes()) scopes.push_back(scope.str());
  if (!scopes.empty()) out.field(level, "Scopes", join(scopes, ", "));
  out.line(level, "Resource\tUsed\tHard");
  out.line(level, level == 0 ? "--------\t----\t----" : "--------\t---\t---");
  for (const auto& [name, hard] : sorted_entries(quota.status().hard())) {
    const std::string_view used = quota.status().used()[name].as_string_or("0");
    out.line(level, fmt::format("{}\t{}\t{}", name, used, text_of(hard)));
  }
}

void describe_limits(Description& out, corev1::LimitRangeItem item) {
  const api::MapView<Value> columns[] = {item.min(), item.max(), item.default_request(),
                                         item.default_(), item.max_limit_request_ratio()};
  std::set<std::string> resources;
  for (const auto column : columns) {
    for (const api::Member& member : column.members()) resources.insert(member.name);
  }
  for (const std::string& resource : resources) {
    std::string row = " " + item.type() + "\t" + resource;
    for (const auto column : columns) row.append("\t").append(column[resource].as_string_or("-"));
    out.line(0, row);
  }
}

// What one row of a role applies to: an API group, a resource and a name, or a URL.
using RuleTarget = std::array<std::string, 4>;

std::vector<RuleTarget> rule_targets(api::rbacv1::PolicyRule rule) {
  std::vector<RuleTarget> out;
  for (const auto& group : rule.api_groups()) {
    for (const auto& resource : rule.resources()) {
      if (rule.resource_names().empty()) out.push_back({group, resource, "", ""});
      for (const auto& name : rule.resource_names()) out.push_back({group, resource, name, ""});
    }
  }
  for (const auto& url : rule.non_resource_urls()) out.push_back({"", "", "", url});
  return out;
}

}  // namespace

void describe_namespace(Description& out, corev1::Namespace ns,
                        const Objects<corev1::ResourceQuota>& quotas,
                        const Objects<corev1::LimitRange>& limit_ranges) {
  out.field(0, "Name", ns.name());
  describe_labels_and_annotations(out, ns);
  out.field(0, "Status", ns.status().phase());
  if (!ns.status().conditions().empty()) {
    out.line(0, "Conditions:\n  Type\tStatus\tLastTransitionTime\tReason\tMessage");
    out.line(1, "----\t------\t------------------\t------\t-------");
  }
  for (const auto c : ns.status().conditions()) {
    out.line(1, fmt::format("{}\t{}\t{}\t{}\t{}", c.type(), c.status(),
                            long_time(c.last_transition_time()), c.reason(), c.message()));
  }
  out.line(0, quotas.empty() ? "\nNo resource quota." : "\nResource Quotas");
  for (const auto& quota : quotas) {
    out.field(1, "Name", quota->name());
    describe_quota_usage(out, 1, *quota);
  }
  out.line(0, limit_ranges.empty() ? "\nNo LimitRange resource." : "\nResource Limits");
  if (limit_ranges.empty()) return;
  out.line(0, " Type\tResource\tMin\tMax\tDefault Request\tDefault Limit\tMax Limit/Request Ratio");
  out.line(0, " ----\t--------\t---\t---\t---------------\t-------------\t-----------------------");
  for (const auto& range : limit_ranges) {
    for (const auto item : range->spec().limits()) describe_limits(out, item);
  }
}

void describe_quota(Description& out, corev1::ResourceQuota quota) {
  describe_name(out, quota);
  describe_quota_usage(out, 0, quota);
}

void describe_claim(Description& out, corev1::PersistentVolumeClaim claim, const Pods& pods) {
  const auto status = claim.status();
  describe_name(out, claim);
  out.field(0, "StorageClass", claim.spec().storage_class_name());
  out.field(0, "Status", claim.deleting() ? "Terminating" : status.phase());
  out.field(0, "Volume", claim.spec().volume_name());
  describe_labels_and_annotations(out, claim);
  out.field(0, "Finalizers", "[" + join(api::to_vector(claim.metadata().finalizers()), " ") + "]");
  out.field(0, "Capacity", status.capacity()["storage"].as_string());
  out.field(0, "Access Modes", api::access_modes_text(status.access_modes()));
  out.field(0, "VolumeMode", claim.spec().volume_mode().str());
  if (const auto source = claim.spec().data_source(); source.is_set()) {
    out.line(0, "DataSource:");
    if (source.has_api_group()) out.field(1, "APIGroup", source.api_group());
    out.field(1, "Kind", source.kind());
    out.field(1, "Name", source.name());
  }
  std::vector<std::string> users;
  for (const auto& pod : pods) {
    if (std::ranges::count(api::pvc_names(*pod), claim.name()) > 0) users.push_back(pod->name());
  }
  out.values(0, "Used By", users);
  describe_conditions(out, claim);
}

void describe_storage_class(Description& out, api::storagev1::StorageClass storage) {
  const auto annotations = storage.annotations();
  out.field(0, "Name", storage.name());
  out.field(0, "IsDefaultClass",
            annotations["storageclass.kubernetes.io/is-default-class"] == "true" ? "Yes" : "No");
  out.field(0, "Annotations", joined_labels(annotations));
  out.field(0, "Provisioner", storage.provisioner());
  out.field(0, "Parameters", joined_labels(storage.parameters()));
  out.field(0, "AllowVolumeExpansion",
            !storage.has_allow_volume_expansion() ? "<unset>"
            : storage.allow_volume_expansion()    ? "True"
                                                  : "False");
  out.line(0, storage.mount_options().empty() ? "MountOptions:\t<none>" : "MountOptions:");
  for (const auto& option : storage.mount_options()) out.line(1, option);
  out.field(0, "ReclaimPolicy", storage.reclaim_policy().str());
  out.field(0, "VolumeBindingMode", storage.volume_binding_mode().str());
  if (!storage.allowed_topologies().empty()) {
    out.field(0, "AllowedTopologies", text_of(storage.allowed_topologies().json()));
  }
}

void describe_service_account(Description& out, corev1::ServiceAccount account) {
  describe_name(out, account);
  describe_labels_and_annotations(out, account);
  std::vector<std::string> names;
  for (const auto secret : account.image_pull_secrets()) {
    names.push_back(secret.name());
  }
  out.values(0, "Image pull secrets", names);
}

void describe_role(Description& out, api::rbacv1::Role role) {
  out.field(0, "Name", role.name());
  describe_labels_and_annotations(out, role);
  std::map<RuleTarget, std::vector<std::string>> verbs;
  for (const auto rule : role.rules()) {
    for (const auto& row : rule_targets(rule)) {
      for (const auto& verb : rule.verbs()) {
        if (std::ranges::count(verbs[row], verb) == 0) verbs[row].push_back(verb);
      }
    }
  }
  out.line(0, "PolicyRule:\n  Resources\tNon-Resource URLs\tResource Names\tVerbs");
  out.line(1, "---------\t-----------------\t--------------\t-----");
  std::map<std::string, std::string> rows;  // in kubectl's order
  for (const auto& [target, list] : verbs) {
    auto [group, resource, name, url] = target;
    if (!group.empty()) resource.insert(std::min(resource.find('/'), resource.size()), "." + group);
    rows[join(list, " ") + "]" + join(target, "]") + "]"] =
        fmt::format("{}\t[{}]\t[{}]\t[{}]", resource, url, name, join(list, " "));
  }
  for (const auto& [key, row] : rows) out.line(1, row);
}

void describe_role_binding(Description& out, api::rbacv1::RoleBinding binding) {
  out.field(0, "Name", binding.name());
  describe_labels_and_annotations(out, binding);
  out.line(0, "Role:");
  out.field(1, "Kind", binding.role_ref().kind());
  out.field(1, "Name", binding.role_ref().name());
  out.line(0, "Subjects:\n  Kind\tName\tNamespace\n  ----\t----\t---------");
  for (const auto subject : binding.subjects()) {
    out.line(1, fmt::format("{}\t{}\t{}", subject.kind(), subject.name(), subject.namespace_()));
  }
}

}  // namespace skiff::kubectl
