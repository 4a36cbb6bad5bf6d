// Validates environment variables and downward API references.
#include <array>

#include "skiff/lib/base/text.hpp"
#include "validation/validation.hpp"

namespace skiff::api {
namespace {

struct DownwardApiField {
  std::string_view name;
  bool env = false;
  bool volume = false;
};
// Downward API field paths. Subscripted metadata maps are valid in both variables and volumes.
constexpr std::array<DownwardApiField, 11> kDownwardApiFields = {
    {{"metadata.annotations", false, true},
     {"metadata.labels", false, true},
     {"metadata.name", true, true},
     {"metadata.namespace", true, true},
     {"metadata.uid", true, true},
     {"spec.nodeName", true, false},
     {"spec.serviceAccountName", true, false},
     {"status.hostIP", true, false},
     {"status.hostIPs", true, false},
     {"status.podIP", true, false},
     {"status.podIPs", true, false}}};

constexpr std::array<std::string_view, 6> kContainerResources = {
    "limits.cpu",   "limits.ephemeral-storage",   "limits.memory",
    "requests.cpu", "requests.ephemeral-storage", "requests.memory"};

// `metadata.labels['app']` -> the map and the key.
bool split_subscript(std::string_view path, std::string_view& map, std::string_view& subscript) {
  auto open = path.find("['");
  if (open == std::string_view::npos || !path.ends_with("']")) return false;
  map = path.substr(0, open);
  subscript = path.substr(open + 2, path.size() - open - 4);
  return true;
}

void validate_divisor(FieldErrors& errors, const Path& path, corev1::ResourceFieldSelector ref) {
  if (ref.divisor().as_string_or("0") == "0") return;
  if (ref.resource().ends_with(".cpu"))
    return check_one_of(errors, path, ref.divisor().as_string(), {"1m", "1"});
  check_one_of(errors, path, ref.divisor().as_string(),
               {"1", "1k", "1M", "1G", "1T", "1P", "1E", "1Ki", "1Mi", "1Gi", "1Ti", "1Pi", "1Ei"});
}

void validate_key_ref(FieldErrors& errors, const Path& path, std::string_view data_key) {
  if (data_key.empty()) return;  // the schema requires it
  check_text(errors, child(path, "key"), data_key, config_key_errors);
}

void validate_value_from(FieldErrors& errors, const Path& path, corev1::EnvVar variable) {
  const corev1::EnvVarSource from = variable.value_from();
  if (!from.is_set()) return;
  const Path here = child(path, "valueFrom");
  const std::size_t sources = from.json().size();  // each of its fields is one
  if (sources == 0)
    errors.invalid(here, "",
                   "must specify one of: `fieldRef`, `resourceFieldRef`, `configMapKeyRef` or "
                   "`secretKeyRef`");
  else if (!variable.value().empty())
    errors.invalid(here, "", "may not be specified when `value` is not empty");
  else if (sources > 1)
    errors.invalid(here, "", "may not have more than one field specified at a time");
  if (from.has_field_ref())
    validate_field_ref(errors, child(here, "fieldRef"), from.field_ref(), false);
  if (from.has_resource_field_ref())
    validate_resource_field_ref(errors, child(here, "resourceFieldRef"), from.resource_field_ref(),
                                false);
  if (from.has_config_map_key_ref())
    validate_key_ref(errors, child(here, "configMapKeyRef"), from.config_map_key_ref().key());
  if (from.has_secret_key_ref())
    validate_key_ref(errors, child(here, "secretKeyRef"), from.secret_key_ref().key());
}

}  // namespace

void validate_field_ref(FieldErrors& errors, const Path& path, corev1::ObjectFieldSelector ref,
                        bool in_volume) {
  const auto& field = ref.field_path();
  const Path here = child(path, "fieldPath");
  if (field.empty()) return;  // the schema requires it
  if (ref.api_version() != "v1")
    return errors.invalid(
        here, field, "error converting fieldPath: unsupported pod version: " + ref.api_version());
  if (!in_volume && field == "spec.host") return;  // the old name of spec.nodeName
  std::string_view map, subscript;
  if (split_subscript(field, map, subscript)) {
    if (map == "metadata.labels")
      return add_errors(errors, here, field, label_key_errors(subscript));
    if (map == "metadata.annotations")
      return add_errors(errors, here, field, label_key_errors(lower(subscript)));
    return errors.invalid(here, field,
                          "error converting fieldPath: field label does not support subscript");
  }
  std::vector<std::string> allowed;
  bool known = false;
  for (const DownwardApiField& p : kDownwardApiFields) {
    const bool is_allowed = in_volume ? p.volume : p.env;
    if (p.name == field && is_allowed) return;
    known = known || p.name == field;
    if (is_allowed) allowed.emplace_back(p.name);
  }
  if (known) return errors.not_supported(here, field, std::move(allowed));
  errors.invalid(here, field, "error converting fieldPath: field label not supported: " + field);
}

void validate_resource_field_ref(FieldErrors& errors, const Path& path,
                                 corev1::ResourceFieldSelector ref, bool in_volume) {
  if (in_volume && ref.container_name().empty()) errors.required(child(path, "containerName"));
  const auto& name = ref.resource();
  if (name.empty()) return;
  validate_divisor(errors, child(path, "divisor"), ref);
  for (std::string_view known : kContainerResources)
    if (name == known) return;
  if (name.starts_with("limits.hugepages-") || name.starts_with("requests.hugepages-")) return;
  errors.not_supported(child(path, "resource"), name,
                       {kContainerResources.begin(), kContainerResources.end()});
}

void validate_env(FieldErrors& errors, const Path& path, corev1::Container container) {
  for (const auto& [here, variable] : elements(path, "env", container.env())) {
    check_optional_text(errors, child(here, "name"), variable.name(), env_name_errors);
    validate_value_from(errors, here, variable);
  }
  for (const auto& [here, source] : elements(path, "envFrom", container.env_from())) {
    check_optional_text(errors, child(here, "prefix"), source.prefix(), env_name_errors);
    if (source.has_config_map_ref())
      check_required_text(errors, child(here, "configMapRef.name"), source.config_map_ref().name(),
                          dns1123_subdomain_errors);
    if (source.has_secret_ref())
      check_required_text(errors, child(here, "secretRef.name"), source.secret_ref().name(),
                          dns1123_subdomain_errors);
    if (!source.has_config_map_ref() && !source.has_secret_ref())
      errors.invalid(here, "", "must specify one of: `configMapRef` or `secretRef`");
    if (source.has_config_map_ref() && source.has_secret_ref())
      errors.invalid(here, "", "may not have more than one field specified at a time");
  }
}

}  // namespace skiff::api
