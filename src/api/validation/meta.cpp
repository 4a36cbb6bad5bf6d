// Validates ObjectMeta for every kind (API conventions, "Metadata").
#include <algorithm>

#include <set>
#include "formats/openapi.hpp"
#include "skiff/lib/base/text.hpp"
#include "validation/validation.hpp"

namespace skiff::api {
namespace {

constexpr std::size_t kMaxAnnotationsBytes = 256U << 10U;
constexpr std::size_t kMaxManagerLength = 128;
constexpr std::size_t kMaxCronJobNameLength = 52;  // jobs add eleven characters

using NameRule = ErrorMessages (*)(std::string_view name);

// A resource inside a custom object is validated as one without a name of its own.
bool is_embedded_resource(const Resource& r) { return r.plural.empty(); }

NameRule name_rule(const Resource& r) {
  if (is_embedded_resource(r)) return path_segment_errors;
  if (r.group == "rbac.authorization.k8s.io") return path_segment_errors;
  if (r.is("certificates.k8s.io", "certificatesigningrequests") ||
      r.is("certificates.k8s.io", "clustertrustbundles"))
    return path_segment_errors;
  if (r.custom) return dns1123_subdomain_errors;
  // Recorders name an Event after its object. Only events.k8s.io requires a subdomain.
  if (r.is("", "events") || r.is("policy", "poddisruptionbudgets")) return path_segment_errors;
  if (r.is("", "namespaces")) return dns1123_label_errors;
  if (r.is("", "services")) return service_name_errors;
  if (r.is("apps", "statefulsets")) return dns1123_label_errors;
  if (r.is("networking.k8s.io", "ipaddresses"))
    return path_segment_errors;  // checked further with the rest of the kind
  if (r.is("apiregistration.k8s.io", "apiservices")) return path_segment_errors;
  return dns1123_subdomain_errors;
}

// False for kinds such as TokenReview, which are never stored and may have empty metadata.
bool is_stored(const Resource& r) { return r.allows(kGet) || r.allows(kList); }

void validate_generate_name(const Resource& r, const String& generate_name, bool update,
                            FieldErrors& errors) {
  if (generate_name.empty()) return;
  if (r.is("networking.k8s.io", "ipaddresses") || r.is("apiregistration.k8s.io", "apiservices"))
    return errors.invalid("metadata.generateName", generate_name,
                          "names of this kind are not generated");
  // On updates of these, upstream checks only that it could begin a path segment.
  constexpr std::string_view kLenient[] = {
      "customresourcedefinitions", "daemonsets", "deployments",  "replicasets",    "statefulsets",
      "horizontalpodautoscalers",  "cronjobs",   "leases",       "servicecidrs",   "resourceslices",
      "priorityclasses",           "csidrivers", "podtemplates", "resourcequotas", "services"};
  const bool lenient = update && (r.custom || std::ranges::count(kLenient, r.plural) > 0);
  std::string prefix = generate_name;
  if (prefix.size() > 1 && prefix.back() == '-') prefix.back() = 'a';  // random text follows
  const bool only_path = lenient || name_rule(r) == path_segment_errors;
  add_errors(errors, "metadata.generateName", generate_name,
             only_path ? path_segment_errors(prefix + "a") : name_rule(r)(prefix));
}

void validate_name(const Resource& r, std::string_view name, FieldErrors& errors) {
  if (name.empty()) return errors.required("metadata.name", "name or generateName is required");
  add_errors(errors, "metadata.name", name, name_rule(r)(name));
  if (r.is("batch", "cronjobs") && name.size() > kMaxCronJobNameLength)
    errors.invalid("metadata.name", name, "must be no more than 52 characters");
}

void validate_namespace(const Resource& r, std::string_view ns, FieldErrors& errors) {
  if (r.namespaced)
    return check_required_text(errors, "metadata.namespace", ns, dns1123_label_errors);
  if (!ns.empty()) errors.forbidden("metadata.namespace", "not allowed on this type");
}

void validate_owner(FieldErrors& errors, const Path& path, metav1::OwnerReference owner) {
  const auto& version = owner.api_version();
  auto slash = version.find('/');
  const bool no_version =
      version.empty() || slash == version.size() - 1 || slash != version.rfind('/');
  if (no_version) errors.invalid(child(path, "apiVersion"), version, "version must not be empty");
  if (owner.kind().empty()) errors.invalid(child(path, "kind"), "", "must not be empty");
  if (owner.name().empty()) errors.invalid(child(path, "name"), "", "must not be empty");
  if (owner.uid().empty()) errors.invalid(child(path, "uid"), "", "must not be empty");
  if (version == "v1" && owner.kind() == "Event")
    errors.invalid(path, owner.json(), "/v1, Kind=Event is disallowed from being an owner");
}

void validate_owners(FieldErrors& errors, ListView<metav1::OwnerReference> owners) {
  if (owners.empty()) return;
  const Path path = "metadata.ownerReferences";
  std::string controller;
  for (const metav1::OwnerReference owner : owners) {
    validate_owner(errors, path, owner);
    if (!owner.controller()) continue;
    std::string name = owner.kind() + "/" + owner.name();
    if (!controller.empty()) {
      errors.invalid(path, owners.json(),
                     "Only one reference can have Controller set to true. Found \"true\" in "
                     "references for " +
                         controller + " and " + name);
    } else {
      controller = std::move(name);
    }
  }
}

// Upstream requires a domain in the finalizers of most built-in kinds.
bool needs_qualified_finalizers(const Resource& r) {
  if (is_embedded_resource(r)) return false;
  constexpr std::string_view kLenientGroups[] = {"policy",
                                                 "coordination.k8s.io",
                                                 "events.k8s.io",
                                                 "apiregistration.k8s.io",
                                                 "apiextensions.k8s.io",
                                                 "node.k8s.io",
                                                 "admissionregistration.k8s.io"};
  return !r.custom && !r.is("", "events") && std::ranges::count(kLenientGroups, r.group) == 0;
}

void validate_finalizers(const Resource& r, ListView<std::string> finalizers,
                         metav1::ObjectMeta old, FieldErrors& errors) {
  if (finalizers.empty()) return;
  const bool needs_domain = needs_qualified_finalizers(r);
  std::set<std::string_view> before;
  for (const auto& name : old.finalizers()) before.insert(name);
  const Path path = "metadata.finalizers";
  for (std::size_t i = 0; i < finalizers.size(); ++i) {
    const auto& name = finalizers[i];
    check_text(errors, path, name, label_key_errors);
    const bool standard = name == "kubernetes" || name == "orphan" || name == "foregroundDeletion";
    if (standard || name.find('/') != std::string::npos) continue;
    if (needs_domain)
      errors.invalid(at(path, i), name,
                     "name is neither a standard finalizer name nor is it fully qualified");
    if (r.custom && !before.contains(name))
      errors.warn(path + ": " + to_json(name) +
                  ": prefer a finalizer name with a domain and a path");
  }
  if (finalizers.contains("orphan") && finalizers.contains("foregroundDeletion"))
    errors.invalid(path, finalizers.json(),
                   "finalizer orphan and foregroundDeletion cannot be both set");
  if (!old.has_deletion_timestamp()) return;
  std::string added;
  for (const auto& name : finalizers)
    if (!before.contains(name)) added += (added.empty() ? "" : ", ") + to_json(name);
  if (!added.empty())
    errors.forbidden(path,
                     "no new finalizers can be added if the object is being deleted, found new "
                     "finalizers []string{" +
                         added + "}");
}

void validate_managed_fields(ListView<metav1::ManagedFieldsEntry> entries, FieldErrors& errors) {
  for (const auto& [path, entry] : elements("metadata.managedFields", entries)) {
    if (entry.operation() != "Apply" && entry.operation() != "Update")
      errors.invalid(child(path, "operation"), as_encoded(entry, entry.operation()),
                     "must be `Apply` or `Update`");
    if (!entry.fields_type().empty() && entry.fields_type() != "FieldsV1")
      errors.invalid(child(path, "fieldsType"), entry.fields_type(), "must be `FieldsV1`");
    if (entry.manager().size() > kMaxManagerLength)
      errors.too_long(child(path, "manager"), kMaxManagerLength);
  }
}

void validate_meta_update(metav1::ObjectMeta meta, metav1::ObjectMeta old, FieldErrors& errors) {
  if (meta.generation() != 0 && meta.generation() < old.generation())
    errors.invalid("metadata.generation", meta.generation(), "must not be decremented");
  const auto report_change = [&](std::string_view field, const Value& value) {
    errors.invalid(child("metadata", field), value, kImmutable);
  };
  if (meta.name() != old.name()) report_change("name", as_encoded(meta, meta.name()));
  if (meta.namespace_() != old.namespace_())
    report_change("namespace", as_encoded(meta, meta.namespace_()));
  // The server keeps these whether or not a client repeats them.
  if (!meta.uid().empty() && meta.uid() != old.uid()) report_change("uid", meta.uid());
  if (!meta.creation_timestamp().empty() && meta.creation_timestamp() != old.creation_timestamp())
    report_change("creationTimestamp", meta.creation_timestamp());
  if (meta.has_deletion_timestamp() && meta.deletion_timestamp() != old.deletion_timestamp())
    report_change("deletionTimestamp", meta.deletion_timestamp());
  if (meta.has_deletion_grace_period_seconds() &&
      (!old.has_deletion_grace_period_seconds() ||
       meta.deletion_grace_period_seconds() != old.deletion_grace_period_seconds()))
    report_change("deletionGracePeriodSeconds", meta.deletion_grace_period_seconds());
}

}  // namespace

void validate_labels(FieldErrors& errors, const Path& path, MapView<std::string> labels) {
  for (const auto [name, value] : labels) {
    check_text(errors, path, name, label_key_errors);
    check_text(errors, path, value, label_value_errors);
  }
}

void validate_annotations(FieldErrors& errors, const Path& path, MapView<std::string> annotations) {
  std::size_t size = 0;
  for (const auto [name, value] : annotations) {
    add_errors(errors, path, name, label_key_errors(lower(name)));
    size += name.size() + value.size();
  }
  if (size > kMaxAnnotationsBytes) errors.too_long(path, kMaxAnnotationsBytes);
}

void validate_claim_template_metadata(FieldErrors& errors, const Path& path,
                                      metav1::ObjectMeta metadata) {
  validate_labels(errors, child(path, "labels"), metadata.labels());
  validate_annotations(errors, child(path, "annotations"), metadata.annotations());
  for (const Member& m : metadata.json().members())
    if (!is_field(m, metadata.labels()) && !is_field(m, metadata.annotations()))
      errors.forbidden(child(path, m.name), "cannot be set");
}

void validate_conditions(FieldErrors& errors, const Path& path,
                         ListView<metav1::Condition> conditions) {
  constexpr std::size_t kMaxReason = 1024, kMaxMessage = 32 * 1024;
  check_unique(errors, path, conditions, "type", &metav1::Condition::type);
  for (const auto& [here, condition] : elements(path, conditions)) {
    check_text(errors, child(here, "type"), condition.type(), label_key_errors);
    check_one_of(errors, child(here, "status"), condition.status(), {"False", "True", "Unknown"});
    if (condition.observed_generation() < 0)
      errors.invalid(child(here, "observedGeneration"), condition.observed_generation(),
                     kNotNegative);
    if (condition.last_transition_time().empty())
      errors.required(child(here, "lastTransitionTime"));
    if (condition.reason().empty())
      errors.required(child(here, "reason"));
    else if (!matches_regex("^[A-Za-z]([A-Za-z0-9_,:]*[A-Za-z0-9_])?$", condition.reason()))
      errors.invalid(child(here, "reason"), condition.reason(),
                     "must start with a letter and have only letters, digits, '_', ',' and ':'");
    check_max_bytes(errors, child(here, "reason"), condition.reason(), kMaxReason);
    check_max_bytes(errors, child(here, "message"), condition.message(), kMaxMessage);
  }
}

void validate_metadata(const Resource& resource, const Value& doc, const Value* old,
                       FieldErrors& errors) {
  if (!is_stored(resource)) return;
  const metav1::ObjectMeta meta = object_meta(doc);
  validate_generate_name(resource, meta.generate_name(), old != nullptr, errors);
  if (old) {
    validate_meta_update(meta, object_meta(old), errors);
  } else {
    validate_name(resource, meta.name(), errors);
    validate_namespace(resource, meta.namespace_(), errors);
  }
  if (meta.generation() < 0) errors.invalid("metadata.generation", meta.generation(), kNotNegative);
  if (!meta.labels().empty()) validate_labels(errors, "metadata.labels", meta.labels());
  if (!meta.annotations().empty())
    validate_annotations(errors, "metadata.annotations", meta.annotations());
  validate_owners(errors, meta.owner_references());
  validate_finalizers(resource, meta.finalizers(), object_meta(old), errors);
  validate_managed_fields(meta.managed_fields(), errors);
}

}  // namespace skiff::api
