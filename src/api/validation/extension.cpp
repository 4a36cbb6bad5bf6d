// Validates CustomResourceDefinitions, APIServices and StorageVersionMigrations.
#include <set>

#include "crd/custom.hpp"
#include "formats/openapi.hpp"
#include "formats/request_uri.hpp"
#include "skiff/api/crd.hpp"
#include "skiff/api/helpers/conditions.hpp"
#include "skiff/api/helpers/crd_status.hpp"
#include "skiff/api/views/apiextensions.hpp"
#include "skiff/api/views/apiregistration.hpp"
#include "skiff/api/views/storagemigration.hpp"
#include "skiff/lib/base/text.hpp"
#include "validation/validation.hpp"

namespace skiff::api {
namespace {

void validate_crd_columns(FieldErrors& errors,
                          Elements<apiextensionsv1::CustomResourceColumnDefinition> columns) {
  static const std::vector<std::string> kTypes = {"boolean", "date", "integer", "number", "string"};
  static const std::vector<std::string> kFormats = {"byte",  "date",  "date-time", "double",
                                                    "float", "int32", "int64",     "password"};
  for (const auto& [here, column] : columns) {
    if (!column.type().empty() && std::ranges::count(kTypes, column.type()) == 0)
      errors.invalid(child(here, "type"), column.type(),
                     "must be one of boolean,date,integer,number,string");
    if (!column.format().empty() && std::ranges::count(kFormats, column.format()) == 0)
      errors.invalid(child(here, "format"), column.format(),
                     "must be one of " + join(kFormats, ","));
    if (!column.json_path().empty() && !column.json_path().starts_with('.'))
      errors.invalid(child(here, "JSONPath"), column.json_path(),
                     "must be a simple json path starting with .");
  }
}

void validate_crd_scale(FieldErrors& errors, const Path& path,
                        apiextensionsv1::CustomResourceSubresourceScale scale) {
  const auto check_under = [&](std::string_view field, std::string_view json_path,
                               const std::string& parent) {
    if (!json_path.empty() && !json_path.starts_with(parent + "."))
      errors.invalid(child(path, field), json_path, "should be a json path under " + parent);
  };
  check_under("specReplicasPath", scale.spec_replicas_path(), ".spec");
  check_under("statusReplicasPath", scale.status_replicas_path(), ".status");
  const auto& selector = scale.label_selector_path();
  if (!selector.empty() && !selector.starts_with(".spec.") && !selector.starts_with(".status."))
    errors.invalid(child(path, "labelSelectorPath"), selector,
                   "should be a json path under either .spec or .status");
}

void validate_selectable_fields(FieldErrors& errors, const Path& path,
                                apiextensionsv1::CustomResourceDefinitionVersion version) {
  constexpr std::size_t kMaxSelectableFields = 8;
  const auto fields = version.selectable_fields();
  check_max_items(errors, path, fields, kMaxSelectableFields);
  check_unique(errors, path, fields, "jsonPath", &apiextensionsv1::SelectableField::json_path);
  for (std::size_t i = 0; i < fields.size(); ++i) {
    std::string_view rest = fields[i].json_path();
    const Value* schema =
        next_token(rest, '.').empty() ? &version.schema().open_apiv3_schema().json() : nullptr;
    while (schema && !rest.empty())
      schema = custom::schema_of_member(*schema, next_token(rest, '.'));
    const auto& type = view_or_null<apiextensionsv1::JSONSchemaProps>(schema).type();
    if (fields[i].json_path().find_first_of("[]") != std::string::npos)
      errors.invalid(child(at(path, i), "jsonPath"), fields[i].json_path(),
                     "is an invalid path: array notation is not allowed");
    if (fields[i].json_path().starts_with(".metadata."))
      errors.invalid(child(at(path, i), "jsonPath"), fields[i].json_path(),
                     "must not point to fields in metadata");
    if (type != "string" && type != "boolean" && type != "integer")
      errors.invalid(child(at(path, i), "jsonPath"), fields[i].json_path(),
                     "must point to a field of type string, boolean or integer");
  }
}

void validate_conversion(FieldErrors& errors,
                         apiextensionsv1::CustomResourceConversion conversion) {
  const apiextensionsv1::WebhookConversion webhook = conversion.webhook();
  const auto versions = webhook.conversion_review_versions();
  const Path path = "spec.conversion.webhookClientConfig";
  const Path versions_path = "spec.conversion.conversionReviewVersions";
  constexpr const char* kOnlyForWebhook = "should not be set when strategy is not set to Webhook";
  if (conversion.strategy() != apiextensionsv1::ConversionStrategyType::kWebhook) {
    if (webhook.has_client_config()) errors.forbidden(path, kOnlyForWebhook);
    if (!versions.empty()) errors.forbidden(versions_path, kOnlyForWebhook);
    return;
  }
  if (!webhook.has_client_config())
    errors.required(path, "required when strategy is set to Webhook");
  if (versions.empty()) return errors.required(versions_path);
  std::set<std::string_view> seen;
  for (const auto& [here, version] : elements(versions_path, versions)) {
    if (!seen.insert(version).second) errors.invalid(here, version, "duplicate version");
    check_text(errors, here, version, dns1035_label_errors);
  }
  if (!seen.contains("v1") && !seen.contains("v1beta1"))
    errors.invalid(versions_path, versions.json(), "must include at least one of v1, v1beta1");
}

// Objects that are stored in a version could not be read without it.
void check_stored_versions(FieldErrors& errors, apiextensionsv1::CustomResourceDefinition crd) {
  const auto stored = crd.status().stored_versions();
  std::set<std::string_view> names;
  for (const auto version : crd.spec().versions()) names.insert(version.name());
  for (std::size_t i = 0; i < stored.size(); ++i) {
    if (!names.contains(stored[i]))
      errors.invalid(at("status.storedVersions", i), stored[i],
                     "missing from spec.versions; migrate all stored objects and remove the "
                     "version from status.storedVersions first");
  }
}

using CrdVersions = ListView<apiextensionsv1::CustomResourceDefinitionVersion>;

void check_deprecation_warning(FieldErrors& errors, const Path& path,
                               apiextensionsv1::CustomResourceDefinitionVersion version) {
  constexpr std::size_t kMaxBytes = 256;
  if (!version.has_deprecation_warning()) return;
  const auto& text = version.deprecation_warning();
  if (!version.deprecated()) {
    errors.invalid(path, text, "can only be set for deprecated versions");
  } else if (text.empty()) {
    errors.invalid(path, text, "must not be an empty string");
  } else if (text.size() > kMaxBytes) {
    errors.invalid(path, text, "must be <= 256 characters long");
  } else if (matches_regex(R"([^\pL\pM\pN\pP\pS ])", text)) {
    errors.invalid(path, text, "must only contain printable UTF-8 characters");
  }
}

// A write to the status is validated by itself, so no keyword may relate it to the other fields.
void check_root_with_status(FieldErrors& errors, const Path& path, const Value& schema) {
  for (const std::string_view keyword :
       {"default", "enum", "maxProperties", "minProperties", "allOf", "oneOf", "anyOf", "not",
        "x-kubernetes-embedded-resource", "x-kubernetes-int-or-string", "x-kubernetes-map-type"}) {
    if (!schema.has(keyword)) continue;
    errors.invalid(path, keyword,
                   "is not allowed at the root of the schema if the status subresource is enabled");
  }
}

// If all versions share one schema, its errors are reported once, at the legacy path.
bool share_schema(CrdVersions versions) {
  return std::ranges::all_of(versions, [&](auto v) { return v.schema() == versions[0].schema(); });
}

Path schema_path(bool shared, std::size_t index) {
  return shared ? "spec.validation.openAPIV3Schema"
                : child(at("spec.versions", index), "schema.openAPIV3Schema");
}

void warn_about_new_formats(FieldErrors& errors, CrdVersions versions, CrdVersions old) {
  const auto formats_of = [](CrdVersions all) {
    std::set<std::string_view> out;
    for (const auto version : all)
      custom::collect_unrecognized_formats(version.schema().open_apiv3_schema().json(), out);
    return out;
  };
  const auto before = formats_of(old);
  for (const std::string_view format : formats_of(versions)) {
    if (!before.contains(format)) errors.warn("unrecognized format " + to_json(format));
  }
}

// A version may keep the errors that its schema has in `old`, since validation has become stricter.
void validate_crd_schemas(FieldErrors& errors, CrdVersions versions, CrdVersions old) {
  if (versions.empty()) return errors.required("spec.versions", "must have at least one version");
  constexpr std::size_t kMaxVersions = 100;
  if (!check_max_items(errors, "spec.versions", versions, kMaxVersions)) return;
  if (!custom::patterns_fit_cost_limit(versions.json())) {
    return errors.forbidden("spec.versions",
                            "the patterns of the schemas are too expensive to compile; use fewer "
                            "Unicode classes and counted repetitions");
  }
  const bool shared = share_schema(versions);
  for (std::size_t i = 0; i < (shared ? 1 : versions.size()); ++i) {
    const auto schema = versions[i].schema().open_apiv3_schema();
    const auto previous = old.find_if([&](auto v) { return v.name() == versions[i].name(); });
    const auto before = (previous.is_set() ? previous : old[0]).schema().open_apiv3_schema();
    if (!schema.is_set() || schema == before) continue;
    validate_custom_schema(schema_path(shared, i), schema.json(), errors,
                           before.is_set() ? &before.json() : nullptr);
  }
  warn_about_new_formats(errors, versions, old);
}

void validate_crd_versions(FieldErrors& errors, CrdVersions versions) {
  std::size_t storage_versions = 0;
  std::set<std::string_view> names;
  const bool shared = share_schema(versions);
  for (std::size_t i = 0; i < versions.size(); ++i) {
    const auto version = versions[i];
    const Path here = at("spec.versions", i);
    check_optional_text(errors, child(here, "name"), version.name(), dns1035_label_errors);
    if (!names.insert(version.name()).second)
      errors.invalid("spec.versions", version.name(), "must contain unique version names");
    if (version.storage()) ++storage_versions;
    const apiextensionsv1::JSONSchemaProps schema = version.schema().open_apiv3_schema();
    if (!schema.is_set())
      errors.required(child(here, "schema.openAPIV3Schema"), "schemas are required");
    if (version.subresources().has_status())
      check_root_with_status(errors, schema_path(shared, i), schema.json());
    validate_crd_columns(
        errors, elements(here, "additionalPrinterColumns", version.additional_printer_columns()));
    validate_selectable_fields(errors, child(here, "selectableFields"), version);
    check_deprecation_warning(errors, child(here, "deprecationWarning"), version);
    validate_crd_scale(errors, child(here, "subresources.scale"), version.subresources().scale());
  }
  if (storage_versions != 1)
    errors.invalid("spec.versions", versions.json(),
                   "must have exactly one version marked as storage version");
}

void validate_crd_names(FieldErrors& errors, const Path& path,
                        apiextensionsv1::CustomResourceDefinitionNames names) {
  check_optional_text(errors, child(path, "plural"), names.plural(), dns1035_label_errors);
  check_optional_text(errors, child(path, "singular"), names.singular(), dns1035_label_errors);
  const auto check_kind = [&](std::string_view field, std::string_view kind) {
    if (!kind.empty())
      add_errors(errors, child(path, field), kind, dns1035_label_errors(lower(kind)));
  };
  check_kind("kind", names.kind());
  check_kind("listKind", names.list_kind());
  if (!names.kind().empty() && names.kind() == names.list_kind())
    errors.invalid(child(path, "listKind"), names.list_kind(),
                   "kind and listKind may not be the same");
  for (const auto& [here, name] : elements(path, "shortNames", names.short_names()))
    check_text(errors, here, name, dns1035_label_errors);
  for (const auto& [here, name] : elements(path, "categories", names.categories()))
    check_text(errors, here, name, dns1035_label_errors);
}

void check_api_approval(const Subject& s) {
  const ApiApproval approval = api_approval(s.doc);
  if (s.old && approval == api_approval(*s.old)) return;
  const Path path = key("metadata.annotations", kApiApprovalAnnotation);
  const std::string rule =
      fmt::format("protected groups must have approval annotation \"{}\"", kApiApprovalAnnotation);
  if (approval == ApiApproval::missing) s.errors.required(path, rule);
  if (approval == ApiApproval::invalid)
    s.errors.invalid(path, object_meta(s.doc).annotations()[kApiApprovalAnnotation],
                     rule + " with either a URL or a reason starting with \"unapproved\"");
}

void check_crd(const Subject& s) {
  const apiextensionsv1::CustomResourceDefinition crd(s.doc), old(s.before());
  const auto spec = crd.spec(), before = old.spec();
  if (!spec.group().empty()) {
    check_text(s.errors, "spec.group", spec.group(), dns1123_subdomain_errors);
    if (spec.group().find('.') == std::string::npos)
      s.errors.invalid("spec.group", spec.group(), "should be a domain with at least one dot");
  }
  if (crd.name() != spec.names().plural() + "." + spec.group())
    s.errors.invalid("metadata.name", as_encoded(crd.metadata(), crd.name()),
                     "must be spec.names.plural+\".\"+spec.group");
  if (!s.old || before.versions() != spec.versions())
    validate_crd_schemas(s.errors, spec.versions(), before.versions());
  validate_crd_versions(s.errors, spec.versions());
  validate_crd_names(s.errors, "spec.names", spec.names());
  validate_conversion(s.errors, spec.conversion());
  check_stored_versions(s.errors, crd);
  check_api_approval(s);
  if (spec.preserve_unknown_fields())
    s.errors.invalid("spec.preserveUnknownFields", true,
                     "cannot set to true; use x-kubernetes-preserve-unknown-fields in the schemas");
  if (!s.old) return;
  if (spec.group() != before.group())
    s.errors.invalid("spec.group", as_encoded(spec, spec.group()), kImmutable);
  if (spec.names().plural() != before.names().plural())
    s.errors.invalid("spec.names.plural", as_encoded(spec.names(), spec.names().plural()),
                     kImmutable);
  if (!serves_objects(old)) return;  // it has no objects yet
  if (spec.scope() != before.scope())
    s.errors.invalid("spec.scope", spec.scope().json(), kImmutable);
  if (spec.names().kind() != before.names().kind())
    s.errors.invalid("spec.names.kind", as_encoded(spec.names(), spec.names().kind()), kImmutable);
}

void check_api_service(const Subject& s) {
  const apiregistrationv1::APIService api_service(s.doc);
  const apiregistrationv1::APIServiceSpec spec = api_service.spec();
  const std::string expected_name = spec.version() + "." + spec.group();
  if (api_service.name() != expected_name)
    s.errors.invalid("metadata.name", as_encoded(api_service.metadata(), api_service.name()),
                     "must be `spec.version+\".\"+spec.group`: \"" + expected_name + "\"");
  check_required_text(s.errors, "spec.version", spec.version(), dns1035_label_errors);
  if (spec.group_priority_minimum() <= 0 || spec.group_priority_minimum() > 20000)
    s.errors.invalid("spec.groupPriorityMinimum", spec.group_priority_minimum(),
                     "must be positive and less than 20000");
  if (spec.version_priority() <= 0 || spec.version_priority() > 1000)
    s.errors.invalid("spec.versionPriority", spec.version_priority(),
                     "must be positive and less than 1000");
  if (spec.group().empty() && spec.version() != "v1")
    s.errors.required("spec.group", "only v1 may have an empty group");
  if (!spec.has_service())
    return forbid_fields(s.errors, "spec", "may not be set for a local APIService",
                         {{"caBundle", !spec.ca_bundle().empty()},
                          {"insecureSkipTLSVerify", spec.insecure_skip_tls_verify()}});
  if (spec.service().namespace_().empty()) s.errors.required("spec.service.namespace");
  if (spec.service().name().empty()) s.errors.required("spec.service.name");
  if (spec.insecure_skip_tls_verify() && !spec.ca_bundle().empty())
    s.errors.invalid("spec.insecureSkipTLSVerify", true, "may not be true if caBundle is present");
}

void check_api_service_status(const Subject& s) {
  const auto conditions = apiregistrationv1::APIService(s.doc).status().conditions();
  for (const auto& [here, condition] : elements("status.conditions", conditions))
    check_one_of(s.errors, child(here, "status"), condition.status(), {"True", "False", "Unknown"});
}

void check_crd_status(const Subject& s) {
  validate_crd_names(s.errors, "status.acceptedNames",
                     apiextensionsv1::CustomResourceDefinition(s.doc).status().accepted_names());
}

void check_migration(const Subject& s) {
  const auto spec = storagemigrationv1::StorageVersionMigration(s.doc).spec();
  check_required_text(s.errors, "spec.resource.resource", spec.resource().resource(),
                      dns1035_label_errors);
  check_optional_text(s.errors, "spec.resource.group", spec.resource().group(),
                      dns1123_subdomain_errors);
  if (s.old) {
    check_immutable(s.errors, "spec", spec.json(),
                    storagemigrationv1::StorageVersionMigration(*s.old).spec().json());
  }
}

void check_migration_status(const Subject& s) {
  const auto status = storagemigrationv1::StorageVersionMigration(s.doc).status();
  const auto old = storagemigrationv1::StorageVersionMigration(s.before()).status();
  const auto& version = status.resource_version();
  if (!old.resource_version().empty() && version != old.resource_version())
    s.errors.invalid("status.resourceVersion", version, kImmutable);
  else if (version.starts_with('0') || version.find_first_not_of("0123456789") != std::string::npos)
    s.errors.invalid("status.resourceVersion", version, "must be a positive integer");
  validate_conditions(s.errors, "status.conditions", status.conditions());
  const Value& conditions = status.conditions().json();
  if (has_true_condition(status, "Succeeded") && has_true_condition(status, "Failed"))
    s.errors.invalid("status.conditions", conditions, "Succeeded and Failed cannot both be true");
  for (const std::string type : {"Succeeded", "Failed"}) {
    if (has_true_condition(old, type) && !has_true_condition(status, type))
      s.errors.invalid("status.conditions", conditions, type + " must stay true");
  }
}

}  // namespace

ApiApproval api_approval(const Value& crd) {
  const std::string group = "." + apiextensionsv1::CustomResourceDefinition(crd).spec().group();
  if (!group.ends_with(".k8s.io") && !group.ends_with(".kubernetes.io"))
    return ApiApproval::not_needed;
  const auto& text = object_meta(crd).annotations()[kApiApprovalAnnotation];
  if (text.empty()) return ApiApproval::missing;
  if (text.starts_with("unapproved")) return ApiApproval::unapproved;
  const auto url = RequestUri::parse(text);
  return url && !url->host.empty() ? ApiApproval::approved : ApiApproval::invalid;
}

const KindRules kExtensionRules = {
    {"io.k8s.api.storagemigration.v1.StorageVersionMigration", check_migration},
    {"io.k8s.api.storagemigration.v1.StorageVersionMigration", check_migration_status, true},
    {"io.k8s.apiextensions-apiserver.pkg.apis.apiextensions.v1.CustomResourceDefinition",
     check_crd},
    {"io.k8s.kube-aggregator.pkg.apis.apiregistration.v1.APIService", check_api_service},
    {"io.k8s.kube-aggregator.pkg.apis.apiregistration.v1.APIService", check_api_service_status,
     true},
    {"io.k8s.apiextensions-apiserver.pkg.apis.apiextensions.v1.CustomResourceDefinition",
     check_crd_status, true},
};

}  // namespace skiff::api
