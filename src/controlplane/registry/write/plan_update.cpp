// PUT and PATCH, also of subresources that show a part of the object.
#include <cmath>

#include "core/errors.hpp"
#include "read/read.hpp"
#include "skiff/api/apply.hpp"
#include "skiff/api/crd.hpp"
#include "skiff/api/editors/common.hpp"
#include "skiff/api/editors/core.hpp"
#include "skiff/api/equivalence.hpp"
#include "skiff/api/helpers/pod.hpp"
#include "skiff/api/null_fields.hpp"
#include "skiff/api/patch.hpp"
#include "skiff/api/sharing.hpp"
#include "skiff/api/stored_json.hpp"
#include "skiff/api/views/admission.hpp"
#include "skiff/lib/base/offload.hpp"
#include "storage/conversion.hpp"
#include "storage/encode.hpp"
#include "storage/keys.hpp"
#include "write/managed_fields.hpp"
#include "write/plan.hpp"

namespace skiff::registry {
namespace {

// The status of a custom resource counts: it can differ only if it is not a subresource.
bool spec_differs(const api::Resource& resource, const Value& a, const Value& b) {
  const auto is_spec_member = [&](std::string_view member) {
    return member != "metadata" && member != "kind" && member != "apiVersion" &&
           (member != "status" || resource.custom);
  };
  for (const api::Member& m : a.members()) {
    if (is_spec_member(m.name) && !(m.value == b[m.name])) return true;
  }
  for (const api::Member& m : b.members()) {
    if (is_spec_member(m.name) && !a.has(m.name)) return true;
  }
  return false;
}

void restore_member(Value& doc, const Value& old, std::string_view member) {
  if (const Value* previous = old.find(member)) {
    doc.set(member, *previous);
  } else {
    doc.erase(member);
  }
}

// The server's own metadata cannot be written. Validation rejects an attempt to start a deletion or
// to change its grace period.
void keep_system_fields(Value& doc, const Value& old) {
  const auto metadata = edit_metadata(doc);
  const auto previous = api::object_meta(old);
  metadata.set_uid(api::omit_empty(previous.uid()))
      .set_creation_timestamp(api::omit_empty(previous.creation_timestamp()))
      .set_generation(api::omit_empty(previous.generation()))
      .set_resource_version(api::omit_empty(previous.resource_version()));
  if (previous.has_deletion_timestamp())
    metadata.set_deletion_timestamp(previous.deletion_timestamp());
  if (previous.has_deletion_grace_period_seconds() &&
      !metadata.view().has_deletion_grace_period_seconds())
    metadata.set_deletion_grace_period_seconds(previous.deletion_grace_period_seconds());
}

// Whether `object`, which is not decoded yet, has an empty list or map outside its metadata.
bool has_empty_field(const api::Type& type, const Value& object) {
  return std::ranges::any_of(object.members(), [&](const api::Member& m) {
    const api::Field* field = m.name == "metadata" ? nullptr : type.field(m.name);
    if (!field || m.value.is_null()) return false;
    const bool collection = field->kind == api::Kind::list || field->kind == api::Kind::map;
    if (collection && m.value.empty()) return true;
    if (!field->type) return false;
    const auto has_one = [&](const Value& item) { return has_empty_field(*field->type, item); };
    return collection ? std::ranges::any_of(m.value.items(), has_one) : has_one(m.value);
  });
}

// Whether `v` has a number such as 1.0. It is stored as an integer, which upstream takes for
// another value.
bool has_whole_float(const Value& v) {
  if (v.type() == Value::Type::number)
    return v.as_double() == std::trunc(v.as_double()) && std::abs(v.as_double()) < 0x1p63;
  return std::ranges::any_of(v.items(), has_whole_float) ||
         std::ranges::any_of(v.members(), has_whole_float, &api::Member::value);
}

void update_generation(const api::Resource& resource, Value& doc, const Value& old) {
  const Strategy& strategy = strategy_of(resource);
  if (!strategy.has_generation && !strategy.raises_generation) return;
  const bool changed =
      spec_differs(resource, doc, old) || (resource.custom && has_whole_float(doc));
  if (strategy.raises_generation ? strategy.raises_generation(doc, old, changed) : changed)
    edit_metadata(doc).set_generation(api::object_meta(old).generation() + 1);
}

Result<void> check_finalizers(const api::Resource& resource, const Value& doc, const Value& old) {
  if (!api::object_meta(old).has_deletion_timestamp()) return {};
  std::set<std::string_view> before;
  for (const auto& f : api::object_meta(old).finalizers()) before.insert(f);
  std::string added;
  for (const auto& f : api::object_meta(doc).finalizers()) {
    if (before.contains(f)) continue;
    if (!added.empty()) added += ", ";
    added += "\"" + f + "\"";
  }
  if (added.empty()) return {};
  api::FieldErrors problems;
  problems.forbidden("metadata.finalizers",
                     "no new finalizers can be added if the object is being deleted, found new "
                     "finalizers []string{" +
                         added + "}");
  return errors::invalid(resource, api::object_meta(doc).name(), problems);
}

// Whether the write changes nothing. If so, sets plan.response.
bool respond_if_unchanged(const Call& call, const Value& old, Plan& plan) {
  bool same = false;
  // If memory is too short to compare them, the object counts as changed.
  (void)offload([&] {
    same = plan.document == old &&
           (!plan.managed_fields ||
            api::equal_ignoring_timestamps(*plan.managed_fields, plan.decoded->managed_fields()));
  });
  if (same) plan.managed_fields.reset();  // keeps their timestamps
  if (!same || !is_stored_as_read(call.resource, plan)) return false;
  plan.response = plan.replaces;
  return true;
}

Result<void> finish_update(Call& call, const Write&, Plan& plan) {
  const Strategy& strategy = strategy_of(call.resource);
  const Value& old = plan.decoded->root();
  Value& doc = plan.document;
  keep_system_fields(doc, old);
  if (call.target.resource->subresource("status") || !strategy.initial_status.empty()) {
    restore_member(doc, old, "status");
  }
  drop_disabled_fields(call, doc, &old);
  if (strategy.on_update) SKIFF_CHECK(strategy.on_update(call, doc, old));
  update_generation(call.resource, doc, old);
  if (plan.as_sent.has_empty_field)
    edit_metadata(doc).set_generation(api::object_meta(old).generation() + 1);
  SKIFF_CHECK(check_finalizers(call.resource, doc, old));
  if (respond_if_unchanged(call, old, plan)) {
    if (call.resource.custom) return check_document(call, doc, &old);  // for its transition rules
    // The stored object is valid, but a client gets its warnings again.
    if (call.context.warnings) (void)check_document(call, doc, &old);
    return {};
  }
  SKIFF_CHECK(check_document(call, doc, &old));
  return replace(call, plan);
}

void preserve_all_except(Value& doc, const Value& old, std::string_view member) {
  Value result = Value::object();
  for (const api::Member& m : old.members()) {
    if (m.name != "metadata" && m.name != member) {
      result.set(m.name, m.name == "spec" ? api::share(m.value) : Value(m.value));
    } else if (Value* given = doc.find(m.name)) {
      result.set(m.name, std::move(*given));
    }
  }
  if (Value* given = old.has(member) ? nullptr : doc.find(member)) {
    result.set(member, std::move(*given));
  }
  doc = std::move(result);
}

// Copies the fields that a resize may change.
void copy_resources(api::ListEditor<api::corev1::Container> containers,
                    api::ListView<api::corev1::Container> given) {
  const auto items = containers.items();
  for (std::size_t i = 0; i < items.size(); ++i) {
    items[i]
        .set_name(given[i].name())
        .set_resources(if_set(given[i].resources()))
        .set_resize_policy(if_set(given[i].resize_policy()));
  }
}

// For ephemeralcontainers and resize: resets all of a Pod but one part of its spec.
void take_spec_part(Value& doc, const Value& old, std::string_view subresource) {
  api::Document<api::corev1::Pod> result(old);
  const auto spec = result.edit().spec();
  const auto given = api::corev1::Pod(doc).spec();
  if (subresource == "ephemeralcontainers") {
    spec.set_ephemeral_containers(given.ephemeral_containers());
    if (given.ephemeral_containers().empty()) spec.clear_ephemeral_containers();
  } else {
    spec.set_resources(if_set(given.resources()));
    // Validation refuses a list of another length.
    if (spec.view().containers().size() != given.containers().size())
      spec.set_containers(given.containers());
    const auto init = spec.view().init_containers();
    if (init.is_set() && init.size() != given.init_containers().size())
      spec.set_init_containers(given.init_containers());
    copy_resources(spec.containers(), given.containers());
    copy_resources(spec.init_containers(), given.init_containers());
  }
  doc = std::move(result).release();
}

// Ephemeral containers are only ever added (KEP-277).
void check_ephemeral(api::corev1::Pod pod, api::corev1::Pod old, api::FieldErrors& problems) {
  std::map<std::string_view, api::corev1::EphemeralContainer> now;
  for (const auto c : pod.spec().ephemeral_containers()) now.emplace(c.name(), c);
  for (const auto previous : old.spec().ephemeral_containers()) {
    const auto at = now.find(previous.name());
    if (at != now.end() && at->second == previous) continue;
    problems.forbidden("spec.ephemeralContainers", "existing ephemeral containers \"" +
                                                       previous.name() + "\" may not be " +
                                                       (at == now.end() ? "removed" : "changed"));
  }
}

// Copies only the subresource's fields from the document.
Result<void> finish_subresource(Call& call, const Write&, Plan& plan) {
  const Strategy& strategy = strategy_of(call.resource);
  const Value& old = plan.decoded->root();
  const std::string& sub = call.target.subresource;
  Value& doc = plan.document;
  keep_system_fields(doc, old);
  if (sub == "finalize") {
    using api::corev1::Namespace;
    const std::vector<std::string> finalizers = api::to_vector(Namespace(doc).spec().finalizers());
    preserve_all_except(doc, old, "spec");
    restore_member(doc, old, "spec");
    api::edit<Namespace>(doc).spec().set_finalizers(api::omit_empty(finalizers));
  } else if (sub == "ephemeralcontainers" || sub == "resize") {
    take_spec_part(doc, old, sub);
    api::FieldErrors problems;
    if (sub == "ephemeralcontainers")
      check_ephemeral(api::corev1::Pod(doc), api::corev1::Pod(old), problems);
    if (!problems.empty()) return errors::invalid(call.resource, call.target.name, problems);
    update_generation(call.resource, doc, old);
  } else {  // status and approval
    preserve_all_except(doc, old, "status");
    if (call.resource.custom) restore_member(doc, old, "metadata");
    if (status_preserves_metadata(call.resource)) {
      const auto previous = api::object_meta(old);
      edit_metadata(doc)
          .set_labels(if_set(previous.labels()))
          .set_annotations(if_set(previous.annotations()))
          .set_finalizers(if_set(previous.finalizers()))
          .set_owner_references(if_set(previous.owner_references()))
          .set_deletion_timestamp(api::omit_empty(previous.deletion_timestamp()));
    }
    if (strategy.on_status) strategy.on_status(call, doc, old);
  }
  drop_disabled_fields(call, doc, &old);
  SKIFF_CHECK(check_finalizers(call.resource, doc, old));
  if (respond_if_unchanged(call, old, plan)) {
    const bool may_be_invalid = call.resource.custom || sub == "resize";
    return may_be_invalid ? check_document(call, doc, &old) : Result<void>();
  }
  SKIFF_CHECK(check_document(call, doc, &old));
  if (const auto qos = api::qos_class(doc); sub == "resize" && qos != api::qos_class(old)) {
    api::FieldErrors problems;
    problems.invalid("spec", qos, "Pod QOS Class may not change as a result of resizing");
    return errors::invalid(call.resource, call.target.name, problems);
  }
  return replace(call, plan);
}

// Whether decoding and defaulting `raw` results in `doc`.
bool decodes_to(const api::Resource& resource, Value raw, const Value& doc) {
  if (!api::decode(*resource.type, raw, nullptr)) return false;
  api::apply_defaults(resource, raw);
  return raw == doc;
}

// Common end of PUT and PATCH: plan.document is decoded, in its served form. `managed_fields`: the
// list that the client gave.
Result<void> draft_replacement(Core& core, const Target& target, const WriteContext& context,
                               const Value& managed_fields, Plan& plan) {
  const api::Resource& served = *target.resource;
  const api::Resource& hub = keys::hub(served);
  Value& doc = plan.document;
  SKIFF_CHECK(check_name(target, doc));
  const Value& old = plan.decoded->root();
  SKIFF_CHECK(check_update_preconditions(served, doc, old));
  if (target.subresource == "scale") {
    plan.content = Content::scale;
    plan.finish = finish_scale;
    return plan.managed_fields ? Result<void>() : track_scale(target, context, plan);
  }
  SKIFF_CHECK(set_defaults(served, doc));
  // Before field tracking: what the client's encoding or version lost is not a change.
  bool unchanged = false;
  if (!keys::converts(served)) {
    SKIFF_CHECK(offload(
        [&] { api::align_equivalent(*served.type, doc, old, api::Equivalence::encoding); }));
  } else {
    Value as_read = old;
    to_served(served, as_read);
    unchanged = decodes_to(served, as_read, doc);
    if (unchanged) doc = std::move(as_read);
  }
  // Server-side apply has already computed managedFields.
  if (!plan.managed_fields) {
    SKIFF_CHECK(track_fields(core, target, context, managed_fields, plan));
  }
  if (unchanged) {
    doc = old;
  } else if (keys::converts(served)) {
    to_stored(served, doc);
    SKIFF_CHECK(set_defaults(hub, doc));
  }
  plan.finish = target.subresource.empty() ? finish_update : finish_subresource;
  if (!target.subresource.empty() && target.subresource != "resize") return {};
  Call call{core, target, hub, context, plan.dependencies};
  return run_mutating_plugins(call, doc, &old);
}

bool is_builtin_status(const Target& target) {
  return target.subresource == "status" && !target.resource->custom &&
         !keys::converts(*target.resource);
}

// Decodes plan.document. If a status update repeats the stored spec, the document shares that, and
// the later steps skip it.
Result<void> decode_replacement(const Target& target, const api::Type& type,
                                const WriteContext& context, const Write* patch, Plan& plan) {
  Value& doc = plan.document;
  plan.as_sent.has_empty_field =
      strategy_of(*target.resource).counts_empty_fields && has_empty_field(type, doc);
  if (!is_builtin_status(target)) return decode_document(target, type, doc, context, patch);
  const Value& spec = plan.decoded->root()["spec"];
  const bool repeats_spec = spec.is_object() && doc["spec"] == spec;
  if (repeats_spec) doc.set("spec", Value::object());
  SKIFF_CHECK(decode_document(target, type, doc, context, patch));
  if (repeats_spec) doc.set("spec", api::share(spec));
  return {};
}

// Some kinds do not allow an update without a precondition.
Result<void> check_has_version(const Target& target, const Value& doc) {
  const api::Resource& served = *target.resource;
  const auto& version = api::object_meta(doc).resource_version();
  if (!strategy_of(keys::hub(served)).needs_resource_version || target.subresource == "scale" ||
      (!version.empty() && version != "0")) {
    return {};
  }
  SKIFF_CHECK(check_name(target, doc));  // is reported first
  return errors::invalid_field(served, target.name, "metadata.resourceVersion", 0,
                               "must be specified for an update");
}

// In a patch, unlike in an update, another UID is an invalid change rather than a conflict.
// Upstream's controllers tell by this that the object was replaced. An outdated resourceVersion is
// reported first.
Result<void> check_patched_uid(const Target& target, const Value& doc, const Value& old) {
  const auto now = api::object_meta(doc), was = api::object_meta(old);
  const bool outdated =
      !now.resource_version().empty() && now.resource_version() != was.resource_version();
  if (now.uid().empty() || now.uid() == was.uid() || outdated || target.subresource == "scale")
    return {};
  return errors::invalid_field(*target.resource, target.name, "metadata.uid", now.uid(),
                               "field is immutable");
}

Result<const api::Type*> document_type(const Target& target, api::Verb verb,
                                       std::string_view verb_name) {
  const api::Resource& resource = *target.resource;
  if (target.subresource.empty()) {
    if (!resource.allows(verb)) return errors::method_not_allowed(resource, verb_name);
    return resource.type;
  }
  const api::Subresource* sub = resource.subresource(target.subresource);
  if (!sub || (sub->verbs & verb) == 0) {
    return errors::method_not_allowed(resource, verb_name);
  }
  return sub->type ? sub->type : resource.type;
}

}  // namespace

Result<void> check_name(const Target& target, const Value& doc) {
  const auto& name = api::object_meta(doc).name();
  if (name == target.name) return {};
  if (name.empty()) {
    return bad_request("the name of the object (" + target.name +
                       " based on URL) was undeterminable: name must be provided");
  }
  return bad_request("the name of the object (" + name + ") does not match the name on the URL (" +
                     target.name + ")");
}

Result<void> replace(Call& call, Plan& plan) {
  const Strategy& strategy = strategy_of(call.resource);
  const Value& doc = plan.document;
  const auto metadata = api::object_meta(doc);
  const store::Item& item = *plan.replaces;
  const bool deletion_blocked = !metadata.finalizers().empty() ||
                                (strategy.deletes_contents_first &&
                                 !api::corev1::Namespace(doc).spec().finalizers().empty()) ||
                                metadata.deletion_grace_period_seconds() != 0;
  if (metadata.has_deletion_timestamp() && !deletion_blocked) {
    // Only the writer sees these changes, because they are never stored.
    plan.response = uncommitted_item(
        put_op(call.resource, item.key, doc, managed_fields_after(plan), item.modified));
    plan.op = erase_op(call.resource, item);
    plan.removed = true;
    return {};
  }
  return add_put(call, item.key, item.modified, plan);
}

Result<void> draft_update(Core& core, Write& write, const WriteContext& context, Plan& plan) {
  const Target& target = write.target;
  const api::Resource& served = *target.resource;
  SKIFF_TRY(const api::Type* type, document_type(target, api::kUpdate, "update"));
  auto item = find_replaced(core, target, plan);
  if (!item) {
    if (item.error().code != Code::not_found) return item.error();
    const Strategy& strategy = strategy_of(keys::hub(served));
    if (!strategy.create_on_update || !target.subresource.empty())
      return errors::not_found(served, target.name);
    const auto metadata = api::object_meta(write.object);
    if (!metadata.uid().empty()) {
      return errors::conflict(
          served, target.name,
          "Precondition failed: UID in precondition: " + metadata.uid() + ", UID in object meta: ");
    }
    if (!metadata.resource_version().empty()) edit_metadata(write.object).clear_resource_version();
    return draft_create(core, write, context, plan);
  }
  plan.replaces = std::move(*item);
  plan.decoded = object_of(plan.replaces);
  plan.document = std::move(write.object);
  const Value managed_fields = take_managed_fields(plan.document);
  SKIFF_CHECK(decode_replacement(target, *type, context, nullptr, plan));
  SKIFF_CHECK(check_has_version(target, plan.document));
  return draft_replacement(core, target, context, managed_fields, plan);
}

namespace {

// Upstream returns only a generic error. The details are added as a cause.
Result<void> patch_json(Value& doc, const Value& patch) {
  const Result<void> done = api::json_patch(doc, patch);
  if (done || done.error().code != Code::invalid) return done;
  auto details = std::make_shared<ErrorDetails>();
  details->causes.push_back({"", done.error().message, ""});
  return Error{Code::invalid, "the server rejected our request due to an error in our request",
               std::move(details)};
}

// A JSON patch may assume that built-in objects have a status, although an empty one is not stored.
Result<void> patch_with_status(const api::Resource& served, Value& doc, const Value& patch) {
  const bool lacks_status = !served.custom && served.subresource("status") &&
                            !api::commonv1::Object(doc).status().is_set();
  if (lacks_status) api::edit<api::commonv1::Object>(doc).status();
  SKIFF_CHECK(patch_json(doc, patch));
  if (lacks_status && doc.is_object() && api::commonv1::Object(doc).status().json().empty())
    api::edit<api::commonv1::Object>(doc).clear_status();
  return {};
}

// Whether a patch refers to managedFields, which parsed documents leave out. A view would not
// distinguish null, which removes the field, from an absent member.
bool mentions_managed_fields(api::PatchType type, const Value& patch) {
  if (type != api::PatchType::json) return patch["metadata"].has("managedFields");
  const auto operations = patch.items();
  return std::any_of(operations.begin(), operations.end(), [](const Value& operation) {
    return api::admissionv1::PatchOperation(operation).path().starts_with(
        "/metadata/managedFields");
  });
}

// Patches `base`: the object, or its subresource representation. Uses no shared state.
Result<void> patch_document(const Target& target, const api::Type& type, const Write& write,
                            const Value& base, Plan& plan) {
  const api::Resource& served = *target.resource;
  const bool scale = target.subresource == "scale";
  // A JSON patch holds pointers into the document while it edits other parts.
  const bool shares = is_builtin_status(target) && write.patch_type != api::PatchType::json;
  plan.document = shares ? api::next_version(base) : Value(base);
  Value& doc = plan.document;
  if (!scale && keys::converts(served)) to_served(served, doc);
  const Value& patch = write.object;
  if (patch.is_null() && write.patch_type != api::PatchType::merge) return {};
  if (mentions_managed_fields(write.patch_type, patch)) {
    const std::string_view managed = plan.decoded->managed_fields();
    SKIFF_TRY(Value list,
              api::parse_stored_json(managed.empty() ? std::string_view("[]") : managed));
    edit_metadata(doc).set_managed_fields(api::ListView<api::metav1::ManagedFieldsEntry>(list));
  }
  switch (write.patch_type) {
    case api::PatchType::json:
      api::add_null_fields(doc);  // an operation may test, replace or remove them
      return patch_with_status(served, doc, patch);
    case api::PatchType::merge:
      api::merge_patch(doc, patch);
      return {};
    default:
      return api::strategic_merge_patch(type, doc, patch);
  }
}

}  // namespace

Result<void> draft_patch(Core& core, Write& write, const WriteContext& context, Plan& plan) {
  Target& target = write.target;
  const api::Resource& served = *target.resource;
  SKIFF_TRY(const api::Type* type, document_type(target, api::kPatch, "patch"));
  if (served.custom && write.patch_type == api::PatchType::strategic) {
    return Error{Code::unsupported_media,
                 "the body of the request was in an unknown format - accepted media types "
                 "include: application/json-patch+json, application/merge-patch+json, "
                 "application/apply-patch+yaml"};
  }
  auto item = find_replaced(core, target, plan);
  if (!item && item.error().code != Code::not_found) return item.error();
  if (item) plan.replaces = std::move(*item);
  if (plan.replaces) plan.decoded = object_of(plan.replaces);
  const Value& patch = write.object;
  if (write.patch_type == api::PatchType::apply) {
    if (!plan.replaces && !target.subresource.empty()) {
      return errors::not_found(served, target.name);
    }
    const bool scale = target.subresource == "scale";
    SKIFF_CHECK(scale ? apply_scale(target, context, patch, plan)
                      : apply_configuration(core, target, context, patch, plan));
    if (!plan.replaces) return draft_new(core, target, context, plan, &write);
  } else if (!plan.replaces) {
    return errors::not_found(served, target.name);
  } else if (target.subresource == "scale") {
    SKIFF_TRY(const Value base, scale_to_patch(served, plan.replaces));
    SKIFF_CHECK(offload([&] { return patch_document(target, *type, write, base, plan); }));
  } else {
    SKIFF_CHECK(
        offload([&] { return patch_document(target, *type, write, plan.decoded->root(), plan); }));
  }
  Value& doc = plan.document;
  const Value managed_fields = take_managed_fields(doc);
  SKIFF_CHECK(decode_replacement(target, *type, context, &write, plan));
  if (write.patch_type != api::PatchType::apply) SKIFF_CHECK(check_has_version(target, doc));
  SKIFF_CHECK(check_patched_uid(target, doc, plan.decoded->root()));
  return draft_replacement(core, target, context, managed_fields, plan);
}

}  // namespace skiff::registry
