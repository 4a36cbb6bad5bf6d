#include "cmd/apply.hpp"

#include "cmd/delete.hpp"
#include "manifests.hpp"
#include "skiff/api/editors/meta.hpp"
#include "skiff/api/stored_json.hpp"
#include "verbs.hpp"
#include "waiter.hpp"
#include "write.hpp"

namespace skiff::kubectl {
namespace {

using api::ObjectPtr;
using api::Value;
using api::metav1::ManagedFieldsEntry;
using api::metav1::PartialObjectMetadata;

bool owns_last_applied(ManagedFieldsEntry entry) {
  const Value* set = &entry.fields_v1();
  for (const char* name : {"metadata", "annotations", kLastApplied}) {
    if (set != nullptr) set = set->find(fmt::format("f:{}", name));
  }
  return set != nullptr;
}

// In FieldsV1, {} is a member of the set, and "." says the same of a field that has children.
void add_field_set(Value& set, const Value& more) {
  for (const auto& [name, children] : more.members()) {
    Value* known = set.find(name);
    if (known == nullptr) {
      set.set(name, children);
      continue;
    }
    if (known->empty() != children.empty()) known->set(".", Value::object());
    add_field_set(*known, children);
  }
}

// A patch that gives the fields of client-side apply to `manager`; empty if there are none.
WriteRequest plan_field_transfer(const Value& current, const std::string& manager) {
  const auto entries = PartialObjectMetadata(current).metadata().managed_fields();
  std::vector<std::string> previous;
  for (const auto entry : entries) {
    if (entry.operation() == "Update" && owns_last_applied(entry))
      previous.push_back(entry.manager());
  }
  const auto is_previous = [&](ManagedFieldsEntry e) {
    return e.operation() == "Update" && e.subresource().empty() && contains(previous, e.manager());
  };
  Value patch = Value::object();
  if (previous.empty()) return patch_with(api::PatchType::merge, patch);
  const auto metadata = api::edit<PartialObjectMetadata>(patch).metadata();
  metadata.set_resource_version(api::ObjectView(current).resource_version());
  const auto list = metadata.set_managed_fields(entries).managed_fields();
  auto heir = list.find_if([&](ManagedFieldsEntry e) {
    return e.operation() == "Apply" && e.subresource().empty() && e.manager() == manager;
  });
  if (!heir) heir = list.find_if(is_previous);
  if (!heir) return patch_with(api::PatchType::merge, Value::object());
  Value fields = heir->view().fields_v1();
  for (const auto entry : entries) {
    if (!is_previous(entry) || entry.api_version() != heir->view().api_version()) continue;
    add_field_set(fields, entry.fields_v1());
  }
  heir->set_manager(manager).set_operation("Apply").set_fields_v1(fields);
  list.erase_if(is_previous);
  return patch_with(api::PatchType::merge, patch);
}

// Without this, a field that client-side apply has set would stay after it left the manifest.
// Returns whether the manifest must be applied again.
Task<Result<bool>> take_over_fields(Session* s, Target target, Value current) {
  const std::string manager = field_manager_of(s->request);
  if (plan_field_transfer(current, manager).object.empty()) co_return false;
  if (manager == "kubectl") {
    // The annotation gets an owner of its own, so that client-side apply remains possible.
    const PartialObjectMetadata view(current);
    Value holder;
    const auto edit = api::edit<PartialObjectMetadata>(holder);
    edit.set_api_version(view.api_version()).set_kind(view.kind()).metadata().set_name(view.name());
    edit.metadata().annotations().set(kLastApplied, view.annotations()[kLastApplied]);
    SKIFF_CO_CHECK(co_await send_write(s, target, patch_with(api::PatchType::apply, holder),
                                       "kubectl-last-applied"));
  }
  SKIFF_CO_TRY(target.object, co_await s->client.get(target.ref));
  const auto plan = [&](const api::Object& o) {
    return plan_field_transfer(document_of(o), manager);
  };
  SKIFF_CO_CHECK(co_await send_planned(s, target, plan));
  co_return true;
}

Task<Result<Applied>> server_side_apply(Session* s, Target target, Value object) {
  const WriteRequest write = patch_with(api::PatchType::apply, std::move(object));
  SKIFF_CO_TRY(Value applied, co_await send_write(s, target, write));
  if (s->request.dry_run == DryRun::none) {
    const Result<bool> again = co_await take_over_fields(s, target, applied);
    if (!again)
      s->warn("failed to take over the fields of client-side apply: " + again.error().message);
    if (again && *again) {
      SKIFF_CO_TRY(applied, co_await send_write(s, target, write));
    }
  }
  co_return Applied{"serverside-applied", std::move(applied)};
}

Result<WriteRequest> plan_apply(const Session& s, const api::Resource& r, const Value& modified,
                                const api::Object& live) {
  const auto& last_applied = live.annotations()[kLastApplied].as_string();
  Value original = Value::object();
  if (!last_applied.empty()) {
    SKIFF_TRY(original, annotate(api::parse_stored_json(last_applied), kLastApplied));
    if (!original.is_object()) return bad_request(fmt::format("{}: expected a map", kLastApplied));
  }
  const Value current = document_of(live);
  return patch_between(r, original, with_last_applied(s, modified), &current);
}

// For apply, null removes a field. In a new object, it would become an empty value.
Value without_nulls(const Value& value) {
  if (!value.is_object() && !value.is_array()) return value;
  Value out = value.is_array() ? Value::array() : Value::object();
  for (const Value& item : value.items()) out.push_back(without_nulls(item));
  for (const auto& [name, member] : value.members()) {
    if (!member.is_null()) out.set(name, without_nulls(member));
  }
  return out;
}

// --force. Restores the old object if the new one is refused.
Task<Result<Value>> recreate(Session* s, Target target, Value object) {
  SKIFF_CO_TRY(const std::string uid, co_await delete_object(s, target));
  SKIFF_CO_CHECK(co_await wait_for_deletion(s, target.ref, uid, s->deadline()));
  auto created = co_await send_write(s, target, creation_of(std::move(object)));
  if (!created) {
    auto restored = co_await send_write(s, target, creation_of(document_of(*target.object)));
    s->check(annotate(std::move(restored), "failed to restore the deleted object"));
  }
  co_return created;
}

Task<Result<Applied>> client_side_apply(Session* s, Target target, Value object) {
  const Request& r = s->request;
  const Result<ObjectPtr> live = co_await s->client.get(target.ref);
  SKIFF_CO_CHECK(ignore_error(Code::not_found, live));
  if (!live) {
    const WriteRequest write = creation_of(without_nulls(with_last_applied(*s, object)));
    SKIFF_CO_TRY(Value created, co_await send_write(s, target, write));
    co_return Applied{"created", std::move(created)};
  }
  target.object = *live;
  if (r.verb == "apply" && !target.object->annotations().has(kLastApplied)) {
    s->warn(
        fmt::format("{}/{} lacks the annotation {}, so this apply adds it and removes no fields",
                    target.ref.resource, target.ref.name, kLastApplied));
  }
  bool unchanged = false;
  const auto plan = [&](const api::Object& current) {
    Result<WriteRequest> patch = plan_apply(*s, *target.resource, object, current);
    unchanged = patch && patch->object.empty();
    return patch;
  };
  Result<Value> result = co_await send_planned(s, target, plan);
  const bool refused =
      result.error().code == Code::conflict || result.error().code == Code::invalid;
  if (refused && r.force && r.dry_run == DryRun::none) {
    result = co_await recreate(s, target, with_last_applied(*s, object));
  }
  if (!result) co_return result.error();
  co_return Applied{unchanged ? "unchanged" : "configured", std::move(*result)};
}

}  // namespace

Task<Result<Applied>> apply_one(Session* s, Value object) {
  const Target target = target_of(*s, object);
  const auto apply = s->request.options.server_side ? server_side_apply : client_side_apply;
  SKIFF_CO_TRY(Applied applied, co_await apply(s, target, std::move(object)));
  if (api::ObjectView(applied.object).deleting()) {
    s->warn(display_name(*target.resource, target.ref.name) + " is being deleted");
  }
  co_return applied;
}

Task<Result<int>> run_apply(Session* s) {
  const Request& r = s->request;
  if (r.options.server_side && (r.dry_run == DryRun::client || r.force)) {
    co_return bad_request("--server-side cannot be combined with --dry-run=client or --force");
  }
  if (r.force && r.dry_run == DryRun::server) {
    co_return bad_request("--force cannot be combined with --dry-run=server");
  }
  SKIFF_CO_TRY(std::vector<Value> objects, co_await find_manifests(s));
  const bool prints_list = objects.size() > 1 && !r.output.empty() && r.output != "name";
  api::Document<api::metav1::PartialObjectMetadataList> list;
  list.edit().set_api_version("v1").set_kind("List").metadata();
  for (Value& object : objects) {
    const auto result = co_await apply_one(s, std::move(object));
    if (!s->check(result)) continue;
    if (prints_list) {
      list.edit().items().add(PartialObjectMetadata(result->object));
    } else {
      print_result(*s, result->object, result->operation);
    }
  }
  if (!list->items().empty()) print_result(*s, list.json(), "");
  co_return 0;
}

}  // namespace skiff::kubectl
