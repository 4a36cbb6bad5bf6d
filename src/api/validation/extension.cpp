// Validates CustomResourceDefinitions and APIServices.
#include <set>

#include "crd/custom.hpp"
#include "skiff/api/crd.hpp"
#include "skiff/base/text.hpp"
#include "validation/validation.hpp"

namespace skiff::api {
namespace {

void validate_crd_columns(FieldErrors& errors, const Path& path, const Value& columns) {
  static const std::vector<std::string> kTypes = {"boolean", "date", "integer", "number", "string"};
  std::size_t index = 0;
  for (const Value& c : columns.items()) {
    const Path here = at(path, index++);
    const std::string& type = c["type"].as_string();
    if (!type.empty() && std::find(kTypes.begin(), kTypes.end(), type) == kTypes.end())
      errors.invalid(child(here, "type"), type,
                     "must be one of boolean,date,integer,number,string");
    static const std::vector<std::string> kFormats = {"byte",  "date",  "date-time", "double",
                                                      "float", "int32", "int64",     "password"};
    const std::string& format = c["format"].as_string();
    if (!format.empty() && std::ranges::count(kFormats, format) == 0)
      errors.invalid(child(here, "format"), format, "must be one of " + join(kFormats, ","));
    const std::string& json_path = c["jsonPath"].as_string();
    if (!json_path.empty() && json_path.front() != '.')
      errors.invalid(child(here, "JSONPath"), json_path,
                     "must be a simple json path starting with .");
  }
}

void validate_crd_scale(FieldErrors& errors, const Path& path, const Value& scale) {
  if (!scale.is_object()) return;
  for (const auto& [field, below] :
       {std::pair("specReplicasPath", ".spec."), std::pair("statusReplicasPath", ".status.")}) {
    const std::string& json_path = scale[field].as_string();
    if (!json_path.empty() && !json_path.starts_with(below))
      errors.invalid(child(path, field), json_path,
                     std::string("should be a json path under ") +
                         std::string(below, std::string_view(below).size() - 1));
  }
}

void validate_selectable_fields(FieldErrors& errors, const Path& path, const Value& version) {
  constexpr std::size_t kMaxSelectableFields = 8;
  const Value& fields = version["selectableFields"];
  if (fields.size() > kMaxSelectableFields)
    errors.too_many(path, fields.size(), kMaxSelectableFields);
  check_unique(errors, path, fields, "jsonPath");
  for (std::size_t i = 0; i < fields.size(); ++i) {
    std::string_view rest = fields[i]["jsonPath"].as_string();
    const Value* schema =
        next_token(rest, '.').empty() ? &version["schema"]["openAPIV3Schema"] : nullptr;
    while (schema && !rest.empty())
      schema = custom::schema_of_member(*schema, next_token(rest, '.'));
    const std::string type = schema ? (*schema)["type"].as_string() : "";
    if (type != "string" && type != "boolean" && type != "integer")
      errors.invalid(child(at(path, i), "jsonPath"), fields[i]["jsonPath"],
                     "must point to a field of type string, boolean or integer");
  }
}

void validate_conversion(FieldErrors& errors, const Value& conversion) {
  const Value& webhook = conversion["webhook"];
  const Path path = "spec.conversion.webhookClientConfig";
  if (conversion["strategy"].as_string() != "Webhook") {
    if (webhook.has("clientConfig"))
      errors.forbidden(path, "should not be set when strategy is not set to Webhook");
    return;
  }
  if (!webhook.has("clientConfig"))
    errors.required(path, "required when strategy is set to Webhook");
  const Value& versions = webhook["conversionReviewVersions"];
  if (!has_item(versions, "v1") && !has_item(versions, "v1beta1"))
    errors.invalid("spec.conversion.conversionReviewVersions", versions,
                   "must include at least one of v1, v1beta1");
}

// Objects that are stored in a version could not be read without it.
void check_stored_versions(const Subject& s) {
  const Value& stored = s.doc["status"]["storedVersions"];
  std::set<std::string_view> names;
  for (const Value& v : s.doc["spec"]["versions"].items()) names.insert(v["name"].as_string());
  for (std::size_t i = 0; i < stored.size(); ++i) {
    if (!names.contains(stored[i].as_string()))
      s.errors.invalid(at("status.storedVersions", i), stored[i],
                       "missing from spec.versions; migrate all stored objects and remove the "
                       "version from status.storedVersions first");
  }
}

void validate_crd_versions(FieldErrors& errors, const Value& versions) {
  if (versions.empty()) return errors.required("spec.versions", "must have at least one version");
  constexpr std::size_t kMaxVersions = 100;
  if (!check_max_items(errors, "spec.versions", versions, kMaxVersions)) return;
  if (!custom::has_affordable_patterns(versions)) {
    return errors.forbidden("spec.versions",
                            "the patterns of the schemas are too expensive to compile; use fewer "
                            "Unicode classes and counted repetitions");
  }
  std::size_t stored = 0, index = 0;
  std::set<std::string_view> names;
  const auto all = versions.items();
  const bool same = std::all_of(
      all.begin(), all.end(), [&](const Value& v) { return v["schema"] == all.front()["schema"]; });
  for (const Value& v : all) {
    Path here = at("spec.versions", index++);
    const Value& name = v["name"];
    if (!name.as_string().empty())
      check_text(errors, child(here, "name"), name, dns1035_label_errors);
    if (!names.insert(name.as_string()).second)
      errors.invalid("spec.versions", name, "must contain unique version names");
    if (v["storage"].as_bool()) ++stored;
    const Value& schema = v["schema"]["openAPIV3Schema"];
    // If all versions share one schema, report its errors once, at the legacy path.
    const Path at_schema =
        same ? Path("spec.validation.openAPIV3Schema") : child(here, "schema.openAPIV3Schema");
    if (!schema.is_object()) {
      errors.required(child(here, "schema.openAPIV3Schema"), "schemas are required");
    } else if (!same || index == 1) {
      validate_custom_schema(at_schema, schema, errors);
    }
    validate_crd_columns(errors, child(here, "additionalPrinterColumns"),
                         v["additionalPrinterColumns"]);
    validate_selectable_fields(errors, child(here, "selectableFields"), v);
    if (v.has("deprecationWarning") && !v["deprecated"].as_bool())
      errors.invalid(child(here, "deprecationWarning"), v["deprecationWarning"],
                     "can only be set for deprecated versions");
    validate_crd_scale(errors, child(here, "subresources.scale"), v["subresources"]["scale"]);
  }
  if (stored != 1)
    errors.invalid("spec.versions", versions,
                   "must have exactly one version marked as storage version");
}

void validate_crd_names(FieldErrors& errors, const Path& path, const Value& names) {
  for (const char* field : {"plural", "singular"})
    if (!names[field].as_string().empty())
      check_text(errors, child(path, field), names[field], dns1035_label_errors);
  for (const char* field : {"kind", "listKind"}) {
    const std::string& name = names[field].as_string();
    if (!name.empty())
      add_error(errors, child(path, field), names[field], dns1035_label_errors(lower(name)));
  }
  const Value& kind = names["kind"];
  if (!kind.as_string().empty() && kind == names["listKind"])
    errors.invalid(child(path, "listKind"), names["listKind"],
                   "kind and listKind may not be the same");
  for (const char* list : {"shortNames", "categories"}) {
    std::size_t index = 0;
    for (const Value& name : names[list].items())
      check_text(errors, at(child(path, list), index++), name, dns1035_label_errors);
  }
}

// Groups of the Kubernetes project need a reference to their API review (KEP-2337).
void check_api_approval(const Subject& s) {
  constexpr std::string_view kApproved = "api-approved.kubernetes.io";
  const std::string group = "." + s.doc["spec"]["group"].as_string();
  if (!group.ends_with(".k8s.io") && !group.ends_with(".kubernetes.io")) return;
  const std::string& approval = object_meta(s.doc).annotations()[kApproved];
  const Path path = key("metadata.annotations", kApproved);
  if (approval.empty())
    s.errors.required(path, "is needed in the groups k8s.io and kubernetes.io");
  else if (!approval.starts_with("unapproved") && approval.find("://") == std::string::npos)
    s.errors.invalid(path, approval, "must be a URL or start with \"unapproved\"");
}

void check_crd(const Subject& s) {
  const Value& spec = s.doc["spec"];
  const Value& group = spec["group"];
  if (!group.as_string().empty()) {
    check_text(s.errors, "spec.group", group, dns1123_subdomain_errors);
    if (group.as_string().find('.') == std::string::npos)
      s.errors.invalid("spec.group", group, "should be a domain with at least one dot");
  }
  std::string wanted = spec["names"]["plural"].as_string() + "." + group.as_string();
  if (s.doc["metadata"]["name"].as_string() != wanted)
    s.errors.invalid("metadata.name", s.doc["metadata"]["name"],
                     "must be spec.names.plural+\".\"+spec.group");
  // Unchanged versions stay valid even if validation has become stricter.
  const bool same = s.old && s.before()["spec"]["versions"] == spec["versions"];
  if (!same) validate_crd_versions(s.errors, spec["versions"]);
  validate_crd_names(s.errors, "spec.names", spec["names"]);
  validate_conversion(s.errors, spec["conversion"]);
  check_stored_versions(s);
  check_api_approval(s);
  if (spec["preserveUnknownFields"].as_bool())
    s.errors.invalid("spec.preserveUnknownFields", true,
                     "must be false in order to use defaults in the schema");
  if (!s.old) return;
  for (const char* field : {"group", "scope"})
    check_immutable(s.errors, child("spec", field), spec[field], s.before()["spec"][field]);
  for (const char* field : {"plural", "kind"})
    check_immutable(s.errors, child("spec.names", field), spec["names"][field],
                    s.before()["spec"]["names"][field]);
}

void check_api_service(const Subject& s) {
  const Value& spec = s.doc["spec"];
  std::string wanted = spec["version"].as_string() + "." + spec["group"].as_string();
  if (s.doc["metadata"]["name"].as_string() != wanted)
    s.errors.invalid("metadata.name", s.doc["metadata"]["name"],
                     "must be `spec.version+\".\"+spec.group`: \"" + wanted + "\"");
  if (spec["version"].as_string().empty())
    s.errors.required("spec.version");
  else
    check_text(s.errors, "spec.version", spec["version"], dns1035_label_errors);
  std::int64_t group_priority = spec["groupPriorityMinimum"].as_int();
  if (group_priority <= 0 || group_priority > 20000)
    s.errors.invalid("spec.groupPriorityMinimum", spec["groupPriorityMinimum"],
                     "must be positive and less than 20000");
  std::int64_t version_priority = spec["versionPriority"].as_int();
  if (version_priority <= 0 || version_priority > 1000)
    s.errors.invalid("spec.versionPriority", spec["versionPriority"],
                     "must be positive and less than 1000");
  if (spec["group"].as_string().empty() && spec["version"].as_string() != "v1")
    s.errors.required("spec.group", "only v1 may have an empty group");
  if (!spec["service"].is_object()) {
    for (const char* field : {"caBundle", "insecureSkipTLSVerify"})
      if (spec.has(field))
        s.errors.forbidden(child("spec", field), "may not be set for a local APIService");
    return;
  }
  for (const char* field : {"namespace", "name"})
    if (spec["service"][field].as_string().empty()) s.errors.required(child("spec.service", field));
  if (spec["insecureSkipTLSVerify"].as_bool() && !spec["caBundle"].as_string().empty())
    s.errors.invalid("spec.insecureSkipTLSVerify", true, "may not be true if caBundle is present");
}

void check_api_service_status(const Subject& s) {
  const Value& conditions = s.doc["status"]["conditions"];
  for (std::size_t i = 0; i < conditions.size(); ++i)
    check_one_of(s.errors, child(at("status.conditions", i), "status"), conditions[i]["status"],
                 {"True", "False", "Unknown"});
}

void check_crd_status(const Subject& s) {
  validate_crd_names(s.errors, "status.acceptedNames", s.doc["status"]["acceptedNames"]);
}

constexpr KindRule kExtensionRules[] = {
    {"io.k8s.apiextensions-apiserver.pkg.apis.apiextensions.v1.CustomResourceDefinition",
     check_crd},
    {"io.k8s.kube-aggregator.pkg.apis.apiregistration.v1.APIService", check_api_service},
    {"io.k8s.kube-aggregator.pkg.apis.apiregistration.v1.APIService", check_api_service_status,
     true},
    {"io.k8s.apiextensions-apiserver.pkg.apis.apiextensions.v1.CustomResourceDefinition",
     check_crd_status, true},
};

}  // namespace

std::span<const KindRule> extension_rules() { return kExtensionRules; }

}  // namespace skiff::api
