// Validates ObjectMeta for every kind (API conventions, "Metadata").
#include <algorithm>

#include <set>
#include "formats/openapi.hpp"
#include "skiff/base/text.hpp"
#include "validation/validation.hpp"

namespace skiff::api {
namespace {

constexpr std::size_t kAnnotationsLimit = 256U << 10U;
constexpr std::size_t kManagerLimit = 128;
constexpr std::size_t kCronJobName = 52;  // jobs add eleven characters

enum class NameRule : std::uint8_t { subdomain, label, path_segment };

NameRule name_rule(const Resource& r) {
  if (r.group == "rbac.authorization.k8s.io") return NameRule::path_segment;
  if (r.group == "certificates.k8s.io") return NameRule::path_segment;
  if (r.custom) return NameRule::subdomain;
  // Recorders name an Event after its object. Only events.k8s.io requires a subdomain.
  if (r.is("", "events") || r.is("policy", "poddisruptionbudgets")) return NameRule::path_segment;
  if (r.is("", "namespaces")) return NameRule::label;
  if (r.is("", "services") || r.is("apps", "statefulsets")) return NameRule::label;
  if (r.is("networking.k8s.io", "ipaddresses"))
    return NameRule::path_segment;  // checked further with the rest of the kind
  if (r.is("apiregistration.k8s.io", "apiservices")) return NameRule::path_segment;
  return NameRule::subdomain;
}

ErrorMessages name_errors(const Resource& r, std::string_view name) {
  switch (name_rule(r)) {
    case NameRule::label:
      return dns1123_label_errors(name);
    case NameRule::path_segment:
      return path_segment_errors(name);
    case NameRule::subdomain:
      break;
  }
  return dns1123_subdomain_errors(name);
}

// Kinds that are answered, never stored: their metadata may be empty.
bool is_stored(const Resource& r) { return r.allows(kGet) || r.allows(kList); }

void validate_generate_name(const Resource& r, const Value& meta, bool update,
                            FieldErrors& errors) {
  const Value& generate = meta["generateName"];
  std::string prefix = generate.as_string();
  if (prefix.empty()) return;
  if (r.is("networking.k8s.io", "ipaddresses") || r.is("apiregistration.k8s.io", "apiservices"))
    return errors.invalid("metadata.generateName", generate,
                          "names of this kind are not generated");
  // On updates of these, upstream checks only that it could begin a path segment.
  constexpr std::string_view kLenient[] = {
      "customresourcedefinitions", "daemonsets", "deployments",  "replicasets",    "statefulsets",
      "horizontalpodautoscalers",  "cronjobs",   "leases",       "servicecidrs",   "resourceslices",
      "priorityclasses",           "csidrivers", "podtemplates", "resourcequotas", "services"};
  const bool lenient = update && (r.custom || std::ranges::count(kLenient, r.plural) > 0);
  if (prefix.size() > 1 && prefix.back() == '-') prefix.back() = 'a';  // random text follows
  const bool only_path = lenient || name_rule(r) == NameRule::path_segment;
  add_error(errors, "metadata.generateName", generate,
            only_path ? path_segment_errors(prefix + "a") : name_errors(r, prefix));
}

void validate_name(const Resource& r, const Value& meta, FieldErrors& errors) {
  const std::string& name = meta["name"].as_string();
  if (name.empty()) return errors.required("metadata.name", "name or generateName is required");
  add_error(errors, "metadata.name", meta["name"], name_errors(r, name));
  if (r.is("batch", "cronjobs") && name.size() > kCronJobName)
    errors.invalid("metadata.name", meta["name"], "must be no more than 52 characters");
}

void validate_namespace(const Resource& r, const Value& meta, FieldErrors& errors) {
  const Value& ns = meta["namespace"];
  if (!r.namespaced) {
    if (!ns.as_string().empty()) errors.forbidden("metadata.namespace", "not allowed on this type");
    return;
  }
  check_required_text(errors, "metadata.namespace", ns, dns1123_label_errors);
}

void validate_owner(FieldErrors& errors, const Path& path, const Value& owner) {
  const std::string& version = owner["apiVersion"].as_string();
  auto slash = version.find('/');
  const bool no_version =
      version.empty() || slash == version.size() - 1 || slash != version.rfind('/');
  if (no_version) errors.invalid(child(path, "apiVersion"), version, "version must not be empty");
  for (const char* field : {"kind", "name", "uid"})
    if (owner[field].as_string().empty())
      errors.invalid(child(path, field), "", "must not be empty");
  if (version == "v1" && owner["kind"].as_string() == "Event")
    errors.invalid(path, owner, "/v1, Kind=Event is disallowed from being an owner");
}

void validate_owners(FieldErrors& errors, const Value& owners) {
  if (owners.empty()) return;
  const Path path = "metadata.ownerReferences";
  std::string controller;
  for (const Value& owner : owners.items()) {
    validate_owner(errors, path, owner);
    if (!owner["controller"].as_bool()) continue;
    std::string name = owner["kind"].as_string() + "/" + owner["name"].as_string();
    if (!controller.empty()) {
      errors.invalid(path, owners,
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
  constexpr std::string_view kLenientGroups[] = {"policy",
                                                 "coordination.k8s.io",
                                                 "events.k8s.io",
                                                 "apiregistration.k8s.io",
                                                 "apiextensions.k8s.io",
                                                 "node.k8s.io",
                                                 "admissionregistration.k8s.io"};
  return !r.custom && !r.is("", "events") && std::ranges::count(kLenientGroups, r.group) == 0;
}

void validate_finalizers(const Resource& r, const Value& meta, const Value* old,
                         FieldErrors& errors) {
  const Value& finalizers = meta["finalizers"];
  if (finalizers.empty()) return;
  const bool qualified = needs_qualified_finalizers(r);
  std::set<std::string_view> before;
  for (const std::string& name : object_meta(old).finalizers()) before.insert(name);
  const Path path = "metadata.finalizers";
  bool orphan = false, foreground = false;
  std::size_t index = 0;
  for (const Value& f : finalizers.items()) {
    const std::string& name = f.as_string();
    add_error(errors, path, f, label_key_errors(name));
    bool standard = name == "kubernetes" || name == "orphan" || name == "foregroundDeletion";
    if (qualified && !standard && name.find('/') == std::string::npos)
      errors.invalid(at(path, index), f,
                     "name is neither a standard finalizer name nor is it fully qualified");
    if (r.custom && !standard && name.find('/') == std::string::npos && !before.contains(name))
      errors.warn(path + ": " + to_json(f) + ": prefer a finalizer name with a domain and a path");
    ++index;
    orphan = orphan || name == "orphan";
    foreground = foreground || name == "foregroundDeletion";
  }
  if (orphan && foreground)
    errors.invalid(path, finalizers, "finalizer orphan and foregroundDeletion cannot be both set");
  if (!old || (*old)["metadata"]["deletionTimestamp"].is_null()) return;
  std::string added;
  for (const Value& f : finalizers.items()) {
    if (before.contains(f.as_string())) continue;
    added += (added.empty() ? "" : ", ") + to_json(f);
  }
  if (!added.empty())
    errors.forbidden(path,
                     "no new finalizers can be added if the object is being deleted, found new "
                     "finalizers []string{" +
                         added + "}");
}

void validate_managed_fields(const Value& entries, FieldErrors& errors) {
  std::size_t index = 0;
  for (const Value& e : entries.items()) {
    Path path = at("metadata.managedFields", index++);
    const std::string& operation = e["operation"].as_string();
    if (operation != "Apply" && operation != "Update")
      errors.invalid(child(path, "operation"), e["operation"], "must be `Apply` or `Update`");
    if (const std::string& type = e["fieldsType"].as_string(); !type.empty() && type != "FieldsV1")
      errors.invalid(child(path, "fieldsType"), e["fieldsType"], "must be `FieldsV1`");
    if (e["manager"].as_string().size() > kManagerLimit)
      errors.too_long(child(path, "manager"), kManagerLimit);
  }
}

void validate_meta_update(const Value& meta, const Value& old, FieldErrors& errors) {
  if (meta["generation"].as_int() < old["generation"].as_int() && meta.has("generation"))
    errors.invalid("metadata.generation", meta["generation"], "must not be decremented");
  for (const char* field : {"name", "namespace"})
    check_immutable(errors, child("metadata", field), meta[field], old[field]);
  // The server keeps these whether or not a client repeats them.
  for (const char* field :
       {"uid", "creationTimestamp", "deletionTimestamp", "deletionGracePeriodSeconds"})
    if (meta.has(field)) check_immutable(errors, child("metadata", field), meta[field], old[field]);
}

}  // namespace

void validate_labels(FieldErrors& errors, const Path& path, const Value& labels) {
  for (const Member& m : labels.members()) {
    add_error(errors, path, m.name, label_key_errors(m.name));
    add_error(errors, path, m.value, label_value_errors(m.value.as_string()));
  }
}

void validate_annotations(FieldErrors& errors, const Path& path, const Value& annotations) {
  std::size_t size = 0;
  for (const Member& m : annotations.members()) {
    add_error(errors, path, m.name, label_key_errors(lower(m.name)));
    size += m.name.size() + m.value.as_string().size();
  }
  if (size > kAnnotationsLimit) errors.too_long(path, kAnnotationsLimit);
}

void validate_claim_template_metadata(FieldErrors& errors, const Path& path,
                                      const Value& metadata) {
  validate_labels(errors, child(path, "labels"), metadata["labels"]);
  validate_annotations(errors, child(path, "annotations"), metadata["annotations"]);
  for (const Member& m : metadata.members())
    if (m.name != "labels" && m.name != "annotations")
      errors.forbidden(child(path, m.name), "cannot be set");
}

void validate_conditions(FieldErrors& errors, const Path& path, const Value& conditions) {
  constexpr std::size_t kMaxReason = 1024, kMaxMessage = 32 * 1024;
  check_unique(errors, path, conditions, "type");
  for (std::size_t i = 0; i < conditions.size(); ++i) {
    const metav1::Condition condition(conditions[i]);
    const Path here = at(path, i);
    check_text(errors, child(here, "type"), condition.type(), label_key_errors);
    check_one_of(errors, child(here, "status"), condition.status(), {"False", "True", "Unknown"});
    if (condition.observed_generation() < 0)
      errors.invalid(child(here, "observedGeneration"), condition.observed_generation(),
                     std::string(kNotNegative));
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
  const Value& meta = doc["metadata"];
  if (!is_stored(resource)) return;
  validate_generate_name(resource, meta, old != nullptr, errors);
  if (old) {
    validate_meta_update(meta, (*old)["metadata"], errors);
  } else {
    validate_name(resource, meta, errors);
    validate_namespace(resource, meta, errors);
  }
  if (meta["generation"].as_int() < 0)
    errors.invalid("metadata.generation", meta["generation"], std::string(kNotNegative));
  if (const Value& labels = meta["labels"]; !labels.empty())
    validate_labels(errors, "metadata.labels", labels);
  if (const Value& annotations = meta["annotations"]; !annotations.empty())
    validate_annotations(errors, "metadata.annotations", annotations);
  validate_owners(errors, meta["ownerReferences"]);
  validate_finalizers(resource, meta, old, errors);
  validate_managed_fields(meta["managedFields"], errors);
}

}  // namespace skiff::api
