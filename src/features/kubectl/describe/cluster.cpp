// kubectl describe for namespaces, quotas, storage, ServiceAccounts and RBAC.
#include <map>
#include <set>

#include "describe/description.hpp"
#include "skiff/api/views/core.hpp"
#include "skiff/api/views/rbac.hpp"
#include "skiff/api/views/storage.hpp"
#include "skiff/base/text.hpp"

namespace skiff::kubectl {
namespace {

namespace corev1 = api::corev1;
using api::Value;

// "[a b]"
std::string bracketed(const Value& list) {
  std::vector<std::string> words;
  for (const Value& word : list.items()) words.push_back(word.as_string());
  return "[" + join(words, " ") + "]";
}

// One value on each line.
void value_lines(Description& out, const char* label, const std::vector<std::string>& values) {
  out.field(0, label, values.empty() ? "<none>" : join(values, "\n\t"));
}

void quota_usage(Description& out, int level, corev1::ResourceQuota quota) {
  std::vector<std::string> scopes;
  for (const Value& scope : quota.spec().scopes().json().items()) scopes.push_back(text_of(scope));
  if (!scopes.empty()) out.field(level, "Scopes", join(scopes, ", "));
  out.line(level, "Resource\tUsed\tHard");
  out.line(level, level == 0 ? "--------\t----\t----" : "--------\t---\t---");
  for (const auto& [name, hard] : sorted_members(quota.status().hard().json())) {
    const std::string_view used = quota.status().used()[name].as_string_or("0");
    out.line(level, fmt::format("{}\t{}\t{}", name, used, text_of(*hard)));
  }
}

void limit_rows(Description& out, corev1::LimitRangeItem item) {
  const api::MapView<Value> columns[] = {item.min(), item.max(), item.default_request(),
                                         item.default_(), item.max_limit_request_ratio()};
  std::set<std::string> resources;
  for (const auto column : columns) {
    for (const api::Member& member : column.members()) resources.insert(member.name);
  }
  for (const std::string& resource : resources) {
    std::string row = " " + item.json()["type"].as_string() + "\t" + resource;
    for (const auto column : columns) row.append("\t").append(column[resource].as_string_or("-"));
    out.line(0, row);
  }
}

std::string access_modes(const Value& modes) {
  constexpr std::pair<const char*, const char*> kShort[] = {{"ReadWriteOnce", "RWO"},
                                                            {"ReadOnlyMany", "ROX"},
                                                            {"ReadWriteMany", "RWX"},
                                                            {"ReadWriteOncePod", "RWOP"}};
  std::vector<std::string> out;
  for (const auto& [name, abbreviation] : kShort) {
    if (std::ranges::count(modes.items(), Value(name)) != 0) out.emplace_back(abbreviation);
  }
  return join(out, ",");
}

// What one row of a role applies to: an API group, a resource and a name, or a URL.
using RuleTarget = std::array<std::string, 4>;

std::vector<RuleTarget> rule_rows(api::rbacv1::PolicyRule rule) {
  std::vector<RuleTarget> out;
  for (const std::string& group : rule.api_groups()) {
    for (const std::string& resource : rule.resources()) {
      if (rule.resource_names().empty()) out.push_back({group, resource, "", ""});
      for (const std::string& name : rule.resource_names())
        out.push_back({group, resource, name, ""});
    }
  }
  for (const Value& url : rule.json()["nonResourceURLs"].items()) {
    out.push_back({"", "", "", url.as_string()});
  }
  return out;
}

}  // namespace

void describe_namespace(Description& out, const Value& object, const std::vector<Value>& quotas,
                        const std::vector<Value>& limit_ranges) {
  const corev1::Namespace ns(object);
  out.field(0, "Name", ns.metadata().name());
  describe_labels(out, object);
  out.field(0, "Status", ns.status().phase());
  if (!ns.status().conditions().empty()) {
    out.line(0, "Conditions:\n  Type\tStatus\tLastTransitionTime\tReason\tMessage");
    out.line(1, "----\t------\t------------------\t------\t-------");
  }
  for (const Value& c : ns.status().conditions().json().items()) {
    out.line(1, fmt::format("{}\t{}\t{}\t{}\t{}", c["type"].as_string(), c["status"].as_string(),
                            long_time(c["lastTransitionTime"]), c["reason"].as_string(),
                            c["message"].as_string()));
  }
  out.line(0, quotas.empty() ? "\nNo resource quota." : "\nResource Quotas");
  for (const Value& item : quotas) {
    const corev1::ResourceQuota quota(item);
    out.field(1, "Name", quota.metadata().name());
    quota_usage(out, 1, quota);
  }
  out.line(0, limit_ranges.empty() ? "\nNo LimitRange resource." : "\nResource Limits");
  if (limit_ranges.empty()) return;
  out.line(0, " Type\tResource\tMin\tMax\tDefault Request\tDefault Limit\tMax Limit/Request Ratio");
  out.line(0, " ----\t--------\t---\t---\t---------------\t-------------\t-----------------------");
  for (const Value& range : limit_ranges) {
    for (const auto item : corev1::LimitRange(range).spec().limits()) limit_rows(out, item);
  }
}

void describe_quota(Description& out, const Value& object) {
  describe_name(out, object);
  quota_usage(out, 0, corev1::ResourceQuota(object));
}

void describe_claim(Description& out, const Value& object, const std::vector<Value>& pods) {
  const corev1::PersistentVolumeClaim claim(object);
  const auto status = claim.status();
  describe_name(out, object);
  out.field(0, "StorageClass", claim.spec().storage_class_name());
  out.field(0, "Status",
            claim.metadata().has_deletion_timestamp() ? "Terminating" : status.phase());
  out.field(0, "Volume", claim.spec().volume_name());
  describe_labels(out, object);
  out.field(0, "Finalizers", bracketed(claim.metadata().finalizers().json()));
  out.field(0, "Capacity", status.capacity()["storage"].as_string());
  out.field(0, "Access Modes", access_modes(status.access_modes().json()));
  out.field(0, "VolumeMode", claim.spec().volume_mode().str());
  if (const auto source = claim.spec().data_source(); source.is_set()) {
    out.line(0, "DataSource:");
    if (source.has_api_group()) out.field(1, "APIGroup", source.api_group());
    out.field(1, "Kind", source.kind());
    out.field(1, "Name", source.name());
  }
  std::vector<std::string> users;
  for (const Value& item : pods) {
    const corev1::Pod pod(item);
    const auto uses = [&](corev1::Volume volume) {
      const std::string& name = claim.metadata().name();
      return volume.persistent_volume_claim().claim_name() == name ||
             (volume.has_ephemeral() && pod.metadata().name() + "-" + volume.name() == name);
    };
    if (std::ranges::any_of(pod.spec().volumes(), uses)) users.push_back(pod.metadata().name());
  }
  value_lines(out, "Used By", users);
  describe_conditions(out, status.json());
}

void describe_storage_class(Description& out, const Value& object) {
  const api::storagev1::StorageClass storage(object);
  const auto annotations = storage.metadata().annotations();
  out.field(0, "Name", storage.metadata().name());
  out.field(0, "IsDefaultClass",
            annotations["storageclass.kubernetes.io/is-default-class"] == "true" ? "Yes" : "No");
  out.field(0, "Annotations", joined_labels(annotations.json()));
  out.field(0, "Provisioner", storage.provisioner());
  out.field(0, "Parameters", joined_labels(storage.parameters().json()));
  out.field(0, "AllowVolumeExpansion",
            !storage.has_allow_volume_expansion() ? "<unset>"
            : storage.allow_volume_expansion()    ? "True"
                                                  : "False");
  out.line(0, storage.mount_options().empty() ? "MountOptions:\t<none>" : "MountOptions:");
  for (const std::string& option : storage.mount_options()) out.line(1, option);
  out.field(0, "ReclaimPolicy", storage.reclaim_policy().str());
  out.field(0, "VolumeBindingMode", storage.volume_binding_mode().str());
  if (!storage.allowed_topologies().empty()) {
    out.field(0, "AllowedTopologies", text_of(storage.allowed_topologies().json()));
  }
}

void describe_service_account(Description& out, const Value& object) {
  describe_name(out, object);
  describe_labels(out, object);
  std::vector<std::string> names;
  for (const auto secret : corev1::ServiceAccount(object).image_pull_secrets()) {
    names.push_back(secret.name());
  }
  value_lines(out, "Image pull secrets", names);
}

void describe_role(Description& out, const Value& object) {
  const api::rbacv1::Role role(object);
  out.field(0, "Name", role.metadata().name());
  describe_labels(out, object);
  std::map<RuleTarget, std::vector<std::string>> verbs;
  for (const auto rule : role.rules()) {
    for (const auto& row : rule_rows(rule)) {
      for (const std::string& verb : rule.verbs()) {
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

void describe_role_binding(Description& out, const Value& object) {
  const api::rbacv1::RoleBinding binding(object);
  out.field(0, "Name", binding.metadata().name());
  describe_labels(out, object);
  out.line(0, "Role:");
  out.field(1, "Kind", binding.role_ref().kind());
  out.field(1, "Name", binding.role_ref().name());
  out.line(0, "Subjects:\n  Kind\tName\tNamespace\n  ----\t----\t---------");
  for (const auto subject : binding.subjects()) {
    out.line(1, fmt::format("{}\t{}\t{}", subject.kind(), subject.name(), subject.namespace_()));
  }
}

}  // namespace skiff::kubectl
