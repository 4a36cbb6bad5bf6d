#include "restore_owners.hpp"

#include "skiff/api/editors/meta.hpp"
#include "skiff/api/helpers/views.hpp"
#include "skiff/lib/base/text.hpp"
#include "undo_admission.hpp"

namespace skiff::history {
namespace {

using api::metav1::OwnerReference;
using api::metav1::PartialObjectMetadata;

// managedFields identify an owner reference by its UID.
void rename_managed_owner(api::Value& object, const std::string& from, const std::string& to) {
  const auto key = [](const std::string& uid) { return R"(k:{"uid":")" + uid + R"("})"; };
  for (const auto entry :
       api::edit<PartialObjectMetadata>(object).metadata().managed_fields().items()) {
    api::Value fields = entry.view().fields_v1();
    api::Value owned = fields["f:metadata"]["f:ownerReferences"][key(from)];
    if (owned.is_null()) continue;
    api::Value& owners = fields.member("f:metadata").member("f:ownerReferences");
    owners.erase(key(from));
    owners.set(key(to), std::move(owned));
    entry.set_fields_v1(std::move(fields));
  }
}

// The object as it will be after `steps`, as far as owners are concerned; null if there is none.
Task<Result<api::Value>> read_after(Session* s, NamedResource named,
                                    std::span<const RestoreStep> steps) {
  const api::Resource& r = *named.resource;
  const auto step = std::ranges::find_if(steps, [&](const RestoreStep& one) {
    return one.resource->is(r.group, r.plural) && one.name == named.name &&
           (!r.namespaced || one.ns == named.ns);
  });
  if (step == steps.end()) co_return co_await read_document(s, client::path_of(s->ref_of(named)));
  if (step->type == RestoreStep::Type::remove) co_return api::Value();
  api::Value object = step->document;
  if (step->type == RestoreStep::Type::create)
    api::edit<PartialObjectMetadata>(object).metadata().set_uid("new " + step->name);
  co_return object;
}

// Adds `earlier_reference` to `object`, with the UID that the owner has now. Returns
// a line for the report, or "" if the reference is there.
Task<Result<std::string>> add_owner(Session* s, const ResourceObject* earlier,
                                    OwnerReference earlier_reference,
                                    std::span<const RestoreStep> steps, api::Value* object) {
  const api::Resource* resource = kubectl::resource_of(*s, earlier_reference.json());
  api::Value owner;
  if (resource != nullptr) {
    const NamedResource named{resource, earlier_reference.name(),
                              api::object_meta(earlier->object).namespace_()};
    SKIFF_CO_TRY(owner, co_await read_after(s, named, steps));
  }
  const std::string name = shown_name(*earlier->resource, api::object_meta(earlier->object).name());
  const std::string owner_name =
      resource != nullptr
          ? shown_name(*resource, earlier_reference.name())
          : one_word(earlier_reference.kind()) + " " + one_word(earlier_reference.name());
  const std::string uid = api::object_meta(owner).uid();
  bool other_controller = false;
  for (const OwnerReference current : api::object_meta(*object).owner_references()) {
    if (current.uid() == uid) co_return std::string();
    if (current.uid() == earlier_reference.uid()) continue;
    other_controller = other_controller || (current.controller() && earlier_reference.controller());
  }
  const std::string failure = "warning: " + name + " is no longer owned by " + owner_name;
  if (owner.is_null()) co_return failure + ", which does not exist\n";
  if (api::ObjectView(owner).deleting()) co_return failure + ", which is being deleted\n";
  if (other_controller) co_return failure + ", because it has another controller\n";
  api::Document<OwnerReference> reference(earlier_reference);
  reference.edit().set_uid(uid);
  const auto references = api::edit<PartialObjectMetadata>(*object).metadata().owner_references();
  references.erase_if(
      [&](OwnerReference current) { return current.uid() == earlier_reference.uid(); });
  references.add(std::move(reference));
  rename_managed_owner(*object, earlier_reference.uid(), uid);
  co_return name + " is owned by " + owner_name + " again\n";
}

}  // namespace

Task<Result<Dependents>> find_dependents(Session* s, std::string owner_uid, UndoScope scope,
                                         std::int64_t revision) {
  SKIFF_CO_TRY(const ObjectSet earlier, co_await read_objects(s, scope, revision));
  Dependents out;
  out.warnings = earlier.warnings;
  if (earlier.error) {
    out.warnings += "warning: dependents are not restored if they are " +
                    join(earlier.unreadable, ", ") + ": " + one_line(earlier.error->message) + "\n";
  }
  std::vector<ResourceObject> dependents = dependents_of(owner_uid, earlier.objects);
  for (ResourceObject& d : dependents) {
    const auto meta = api::object_meta(d.object);
    const NamedResource named{d.resource, meta.name(), meta.namespace_()};
    SKIFF_CO_TRY(api::Value live, co_await read_document(s, client::path_of(s->ref_of(named))));
    if (api::ObjectView(live).deleting() && !is_derived(d)) {
      co_return bad_request("its dependent " + shown_name(*d.resource, meta.name()) +
                            " is being deleted; retry once the deletion completes");
    }
    if (api::object_meta(live).uid() == meta.uid()) {
      if (!is_derived(d)) out.surviving.push_back(std::move(d));
      continue;
    }
    if (!live.is_null()) out.replacements.push_back({d.resource, std::move(live)});
    out.deleted.push_back(std::move(d));
  }
  co_return out;
}

Task<Result<std::string>> preview_owners(Session* s, const ResourceObject* earlier,
                                         std::span<const RestoreStep> steps) {
  const auto meta = api::object_meta(earlier->object);
  std::string lines;
  if (meta.owner_references().empty()) co_return lines;
  SKIFF_CO_CHECK(co_await discover_resources(s));
  const NamedResource named{earlier->resource, meta.name(), meta.namespace_()};
  SKIFF_CO_TRY(api::Value object, co_await read_after(s, named, steps));
  if (object.is_null()) co_return lines;
  for (const OwnerReference owner : meta.owner_references()) {
    SKIFF_CO_TRY(const std::string line, co_await add_owner(s, earlier, owner, steps, &object));
    lines += line;
  }
  co_return lines;
}

Task<Result<OwnerChange>> restore_owners(Session* s, const ResourceObject* earlier) {
  const auto meta = api::object_meta(earlier->object);
  if (meta.owner_references().empty()) co_return OwnerChange();
  SKIFF_CO_CHECK(co_await discover_resources(s));
  const NamedResource named{earlier->resource, meta.name(), meta.namespace_()};
  const client::Ref ref = s->ref_of(named);
  const std::string path = client::path_of(ref);
  client::WriteOptions options;
  options.field_manager = kUndoManager;
  for (int attempt = 1;; ++attempt) {
    // Unlike the client's objects, the document has managedFields.
    SKIFF_CO_TRY(const api::Value live, co_await read_document(s, path));
    if (live.is_null()) co_return Error{Code::not_found, "it does not exist"};
    api::Value next = live;
    std::string lines;
    for (const OwnerReference owner : meta.owner_references()) {
      SKIFF_CO_TRY(const std::string line, co_await add_owner(s, earlier, owner, {}, &next));
      lines += line;
    }
    if (next == live) co_return OwnerChange{lines, live, {}};
    const auto written = co_await s->client.update(ref, std::move(next), options);
    if (written) co_return OwnerChange{lines, live, (*written)->root()};
    if (written.error().code != Code::conflict || attempt == kMaxUndoAttempts) {
      co_return written.error();
    }
  }
}

}  // namespace skiff::history
