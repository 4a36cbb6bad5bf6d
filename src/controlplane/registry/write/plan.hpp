// The plan of one write. draft() computes the requested object, admission may mutate it, and
// finish() produces what is committed.
#pragma once

#include <optional>
#include <string>
#include <vector>

#include "core/core.hpp"
#include "skiff/controlplane/registry/registry.hpp"
#include "strategy/strategy.hpp"
#include "write/conversions.hpp"

namespace skiff::registry {

using Write = Registry::Write;

// The rest of a pod's deletion or eviction, after a step that upstream's watchers see by itself.
struct Continuation {
  // What happens if another write changes the pod between the steps.
  enum class OnChange : std::uint8_t { proceed, fail, plan_again };
  DeleteOptions options;  // with the pod's UID
  OnChange on_change = OnChange::proceed;
};

// How much of admission an earlier step of the same request has passed.
enum class Admitted : std::uint8_t { no, mutation, all };

// What the write loop tells a plan.
struct Attempt {
  Admitted admitted = Admitted::no;
  // The store has refused an earlier attempt for its size, so this one leaves out what it can.
  bool was_too_large = false;
};

// A plan passes through these in order.
enum class Stage : std::uint8_t {
  requested,
  drafted,   // by draft(); mutating webhooks may change it
  admitted,  // by finish() and admit(); validating webhooks may still refuse it
  done,      // it can be committed
};

// What Plan::document is.
enum class Content : std::uint8_t {
  object,
  scale,
  // A Binding, Eviction or TokenRequest. As upstream, it is admitted before it is evaluated: a
  // webhook may act on an eviction that the disruption budget refuses for now.
  request,
};

// What decoding and defaulting remove from a request, but later steps depend on.
struct AsSent {
  bool has_no_labels = false;
  bool has_empty_field = false;  // see Strategy::counts_empty_fields
  // A create names a resourceVersion. As upstream, that is rejected after admission.
  bool has_version = false;
};

// The part of a plan that only a custom object has.
struct CustomObject {
  ItemPtr definition;  // its CRD
  ItemPtr stored;      // Plan::replaces as the store has it
  Conversions conversions;
};

struct Plan {
  Attempt attempt;
  Stage stage = Stage::requested;
  std::size_t work_bytes = 0;  // size_of_work()
  CustomObject custom;

  // From Stage::drafted on.

  Operation operation = Operation::update;
  // The existing object in the version keys::hub(), or null on create.
  ItemPtr replaces;
  ObjectPtr decoded;  // of `replaces`, in an update or a patch
  // The requested object, decoded and defaulted, in that version; after finish(), the object
  // to commit.
  Value document;
  Content content = Content::object;
  AsSent as_sent;
  // The resulting managedFields (managed_fields.hpp); nullopt if unchanged.
  std::optional<std::string> managed_fields;
  // The second phase of the work, chosen by the first.
  Result<void> (*finish)(Call& call, const Write& write, Plan& plan) = nullptr;
  bool dry_run = false;

  // From finish() on.

  // Set if the name was generated, so that another may be tried.
  std::optional<std::string> name_suffix;
  // If empty, the write is a no-op and `response` is the response.
  std::optional<store::Op> op;
  ItemPtr response;  // if null, it is made from what `op` stores
  // How the committed item is shown (a Scale, a Status); null: as it is served.
  ItemPtr (*render)(const Target& target, const ItemPtr& item) = nullptr;
  bool removed = false;
  std::optional<Continuation> continuation;  // runs once `op` is committed
  ValidationProgress validation;
  Dependencies dependencies;
};

// The keys that a write must lock while it is planned and committed. None: it can only create.
std::vector<std::string> keys_to_lock(const Core& core, const Write& write);

// Estimates the memory of the documents that a write works on, in bytes.
std::size_t size_of_work(const Core& core, const Write& write);

// Drafts, admits and finishes one attempt, and consumes write->object. It changes nothing but its
// arguments. `lock` takes keys_to_lock(), and is released while a webhook is called. `plan` is new,
// or one that hooks have admitted and the store has rejected; that is kept if it is still valid.
Task<Result<void>> make_plan(Core* core, Write* write, const WriteContext* context, Plan* plan,
                             KeyedMutex::Lock* lock);

// Whether the rules of a webhook or policy match the write.
bool needs_external_admission(const Core& core, const Write& write);

// The steps of make_plan().
Result<void> draft(Core& core, Write& write, const WriteContext& context, Plan& plan);
Result<void> finish(Core& core, const Write& write, const WriteContext& context, Plan& plan);
// Runs validating admission up to the first plugin that has to suspend.
Result<void> admit(Core& core, const Write& write, const WriteContext& context, Plan& plan);
// The plan as admission sees it.
AdmissionRequest admission_request(const Write& write, const WriteContext& context, Plan& plan);

// Before draft() for a custom object: sets plan->custom.stored and plan->replaces if it exists.
// Releases `lock` if it calls the conversion webhook.
Task<Result<void>> read_custom(Core* core, const Target* target, Plan* plan,
                               KeyedMutex::Lock* lock);
// After admit() for a custom object: converts plan.op to the storage version, and removes it if it
// then changes nothing.
Result<void> to_storage(const Target& target, Plan& plan);
// After to_storage(): refuses an object that etcd would refuse with its default limit, which a
// store of skiff's own lacks. First leaves out the managedFields, if that is allowed.
Result<void> fit_etcd_limit(const Core& core, const Write& write, Plan& plan);
// False if writing plan.replaces back might change the stored object, as migration tools intend.
bool is_stored_as_read(const api::Resource& served, const Plan& plan);
// Whether the request or the existing object is in another version than its CRD's storage version.
bool changes_version(const api::Resource& served, const Plan& plan);
// What `op` would store, with the revision that it replaces.
ItemPtr uncommitted_item(const store::Op& op);

// The first phase for each type of write; each sets plan.finish.
Result<void> draft_create(Core& core, Write& write, const WriteContext& context, Plan& plan);
// Like the above, from plan.document. Also used when an apply or PUT creates the object.
Result<void> draft_new(Core& core, Target& target, const WriteContext& context, Plan& plan,
                       const Write* apply = nullptr);
Result<void> draft_update(Core& core, Write& write, const WriteContext& context, Plan& plan);
Result<void> draft_patch(Core& core, Write& write, const WriteContext& context, Plan& plan);
Result<void> draft_remove(Core& core, Write& write, const WriteContext& context, Plan& plan);
Result<void> draft_binding(Core& core, Write& write, const WriteContext& context, Plan& plan);
Result<void> draft_eviction(Core& core, Write& write, Plan& plan);
Result<void> draft_token(Core& core, Write& write, const WriteContext& context, Plan& plan);
// plan.document is a decoded Scale whose replica count is written to plan.replaces.
Result<void> finish_scale(Call& call, const Write& write, Plan& plan);
// Server-side apply of a Scale. Then plan.document is the resulting Scale.
Result<void> apply_scale(const Target& target, const WriteContext& context, const Value& scale,
                         Plan& plan);

// The PodDisruptionBudgets that select `pod`.
Result<std::vector<ItemPtr>> budgets_of(const Core& core, api::corev1::Pod pod);

// Returns the current version of the target, or not_found.
Result<ItemPtr> find_replaced(const Core& core, const Target& target, const Plan& plan);

// Shared steps. Those that take time in proportion to the document use offload(), so the store may
// change while they run; the commit detects changes to the object itself.

// Applies the defaults of `resource`.
Result<void> set_defaults(const api::Resource& resource, Value& doc);
// Removes the fields of disabled features that `old` (null on create) does not use, with warnings.
void drop_disabled_fields(Call& call, Value& doc, const Value* old);
// Runs the synchronous part of mutating admission on an object in its stored form, or on a Binding.
// `old` is null on create. May be repeated on its own result.
Result<void> run_mutating_plugins(Call& call, Value& doc, const Value* old);
// Adds the Op that stores plan.document under `key`, unless memory is too short for it.
Result<void> add_put(Call& call, std::string key, Revision expect, Plan& plan);

// Decodes `doc` as the target's kind: shape, unknown fields, kind and apiVersion, namespace.
// `patch` is the write that produced `doc`, for messages; null if the client sent `doc` itself.
Result<void> decode_document(const Target& target, const api::Type& type, Value& doc,
                             const WriteContext& context, const Write* patch = nullptr);
// Removes repeated owner references, with a warning.
void remove_repeated_owners(Value& doc, const WriteContext& context);
// Fails unless `doc` has the name that the URL has.
Result<void> check_name(const Target& target, const Value& doc);
// Validates a document in the version keys::hub(), and reports warnings.
Result<void> check_document(Call& call, const Value& doc, const Value* old);
// The Scale that a patch starts from. If the object has no count, the patch must set one.
Result<Value> scale_to_patch(const api::Resource& served, const ItemPtr& item);
// Replaces the stored object with plan.document, or removes it if nothing blocks its pending
// deletion.
Result<void> replace(Call& call, Plan& plan);
// Fails if `doc` names another resourceVersion or UID than `old` has.
Result<void> check_update_preconditions(const api::Resource& resource, const Value& doc,
                                        const Value& old);
// Fails with conflict unless the object is the one that `options` name.
Result<void> check_delete_preconditions(const Call& call, const DeleteOptions& options,
                                        api::metav1::ObjectMeta metadata);
// Adds the warning for a kind whose deletion orphans its dependents by default.
void warn_of_orphans(const api::Resource& resource, const DeleteOptions& options,
                     const WriteContext& context);
// Marks plan.replaces for deletion or removes it, for DELETE and evictions. `doc` is that object,
// possibly modified.
Result<void> finish_deletion(Call& call, Value doc, const DeleteOptions& options, Plan& plan);

store::Op put_op(const api::Resource& resource, std::string key, const Value& doc,
                 std::string_view managed_fields, std::optional<Revision> expect,
                 std::string_view spec = {});
// An internal update of `item` to `doc`, which assigns no field ownership.
store::Op put_op(const api::Resource& resource, const store::Item& item, const Value& doc);
// Fails with too_many_requests if memory is too low to store `op`, the result of `plan`.
Result<void> check_memory(Call& call, const store::Op& op, const Plan& plan);
// Watchers see `item` as it is, with the revision of its removal.
store::Op erase_op(const api::Resource& resource, const store::Item& item);

// Returns {"kind":"Status","status":"Success"}, for subresources without another response.
ItemPtr success_status(const Target& target, const ItemPtr& item);

}  // namespace skiff::registry
