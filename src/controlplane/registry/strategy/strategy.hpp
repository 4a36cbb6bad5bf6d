// Per-kind hooks on the write path (upstream: REST strategies). Kinds without an entry use the
// defaults.
#pragma once

#include <optional>

#include "core/core.hpp"
#include "skiff/api/codec.hpp"
#include "skiff/api/editors/meta.hpp"
#include "skiff/controlplane/registry/admission.hpp"

namespace skiff::registry {

struct Strategy {
  // metadata.generation counts changes of everything but metadata and status.
  bool has_generation = false;
  // For kinds that count other changes: whether an update raises metadata.generation.
  // `spec_changed` is the general rule's answer.
  bool (*raises_generation)(const Value& doc, const Value& old, bool spec_changed) = nullptr;
  // An update that has `[]` or `{}` for a list or map raises the generation, although that is not
  // stored. Upstream compares these kinds strictly, and operators must cope with it.
  bool counts_empty_fields = false;
  // A new object without labels gets those of its pod template, after on_create (Job).
  bool inherits_labels = false;
  // PUT on an absent object creates it.
  bool create_on_update = false;
  // PUT must name the resourceVersion it replaces.
  bool needs_resource_version = false;
  // DELETE answers with the object instead of a Status.
  bool returns_deleted = false;
  // The plural of a core resource whose object of the same name is deleted right after this one,
  // even if no controller runs (a Service's Endpoints).
  std::string_view removed_with;
  // Dependents are orphaned unless the caller says otherwise.
  bool orphans_by_default = false;
  // DELETE without a propagation policy gets a warning (Job).
  bool warns_of_orphans = false;
  // Marked for deletion, then emptied by a controller before it is removed (Namespace).
  bool deletes_contents_first = false;
  // Objects expire after Options::event_ttl (Event).
  bool expires = false;
  // If false, DELETE removes the garbage collector's finalizers (Events).
  bool garbage_collected = true;
  // The initial status of a new object, as JSON. If empty, none is set, and a given status is
  // dropped if the kind has a status subresource.
  std::string_view initial_status = "";
  // A new object keeps the status it came with (Node).
  bool keeps_status = false;

  // Validates a whole object before decoding drops its empty lists and maps.
  void (*validate_undecoded)(const Value& doc, api::FieldErrors& errors) = nullptr;

  // The following hooks work on the storage version, after decoding and defaulting. The first three
  // run after mutating admission and before validation, and set the server-managed fields.
  Result<void> (*on_create)(Call&, Value& doc) = nullptr;
  Result<void> (*on_update)(Call&, Value& doc, const Value& old) = nullptr;
  void (*on_status)(Call&, Value& doc, const Value& old) = nullptr;
  // Runs before each pass of the mutating admission plugins; `old` is null on create.
  void (*before_admission)(Call&, Value& doc, const Value* old) = nullptr;
  // Adds fields that the writer then manages, unless it applies.
  void (*before_tracking)(Value& doc) = nullptr;
  // Validation that needs more than the document. The rest is in the api module.
  void (*validate)(Call&, const Value& doc, const Value* old, api::FieldErrors& errors) = nullptr;
  // Returns the deletion grace period in seconds. If null, objects are deleted immediately.
  std::int64_t (*grace_period)(const Value& doc, std::optional<std::int64_t> requested) = nullptr;
  // Adds a finalizer. The first DELETE of an object then only runs this and sets its
  // deletionTimestamp, whatever the propagation policy (CRD).
  void (*on_delete)(Call&, Value& doc) = nullptr;
  // The namespace for which an object without one exists, if any. While memory is short, the object
  // can be created only if that namespace's own objects can.
  std::optional<std::string> (*served_namespace)(const Value& doc) = nullptr;
  // May refuse a DELETE.
  Result<void> (*check_delete)(Call&, const Value& doc) = nullptr;
};

// By stored group and plural; a row of defaults for kinds that have none.
const Strategy& strategy_of(const api::Resource& stored);

inline api::Editor<api::metav1::ObjectMeta> edit_metadata(Value& doc) {
  return api::edit<api::metav1::PartialObjectMetadata>(doc).metadata();
}

// Does nothing if the object has it already.
void add_finalizer(Value& doc, std::string_view finalizer);

// The hooks, by file.
namespace pods {
// Where the ServiceAccount plugin mounts the token, and the prefix of its volume's name.
inline constexpr std::string_view kTokenPath = "/var/run/secrets/kubernetes.io/serviceaccount";
inline constexpr std::string_view kTokenVolumePrefix = "kube-api-access-";
bool mounts_token(api::corev1::Container container);

Result<void> on_create(Call& call, Value& doc);
void on_status(Call& call, Value& doc, const Value& old);
void before_admission(Call& call, Value& doc, const Value* old);
std::int64_t grace_period(const Value& doc, std::optional<std::int64_t> requested);
}  // namespace pods

namespace services {
Result<void> on_create(Call& call, Value& doc);
Result<void> on_update(Call& call, Value& doc, const Value& old);
}  // namespace services

namespace crds {
Result<void> on_create(Call& call, Value& doc);
Result<void> on_update(Call& call, Value& doc, const Value& old);
void validate(Call& call, const Value& doc, const Value* old, api::FieldErrors& errors);
void validate_undecoded(const Value& doc, api::FieldErrors& errors);
// The names of the versions in which objects of a custom resource are stored now.
Result<std::set<std::string>> versions_in_use(const Core& core, std::string_view group,
                                              std::string_view plural);
// Does nothing if status.storedVersions has it already.
void add_stored_version(Value& doc, const std::string& name);
}  // namespace crds

namespace jobs {
Result<void> job_create(Call& call, Value& doc);
void validate_job(Call& call, const Value& doc, const Value* old, api::FieldErrors& errors);
}  // namespace jobs

namespace devices {
void check_claim(Call& call, const Value& doc, const Value* old, api::FieldErrors& errors);
void check_template(Call& call, const Value& doc, const Value* old, api::FieldErrors& errors);
void claim_status(Call& call, Value& doc, const Value& old);
Result<void> taint_rule_create(Call& call, Value& doc);
Result<void> taint_rule_update(Call& call, Value& doc, const Value& old);
Result<void> slice_create(Call& call, Value& doc);
}  // namespace devices

}  // namespace skiff::registry
