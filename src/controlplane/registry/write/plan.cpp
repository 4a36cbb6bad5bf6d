#include "write/plan.hpp"

#include <fmt/format.h>

#include "core/errors.hpp"
#include "read/read.hpp"
#include "read/selection.hpp"
#include "skiff/api/applied_nulls.hpp"
#include "skiff/api/codec.hpp"
#include "skiff/api/editors/storage.hpp"
#include "skiff/api/equivalence.hpp"
#include "skiff/api/feature_gates.hpp"
#include "skiff/api/patch.hpp"
#include "skiff/api/sharing.hpp"
#include "skiff/api/wellknown/local_path_class.hpp"
#include "skiff/controlplane/registry/registry.hpp"
#include "skiff/controlplane/registry/scan.hpp"
#include "skiff/lib/base/offload.hpp"
#include "skiff/lib/base/step_limit.hpp"
#include "skiff/lib/base/text.hpp"
#include "storage/conversion.hpp"
#include "storage/encode.hpp"
#include "storage/keys.hpp"
#include "write/managed_fields.hpp"

namespace skiff::registry {
namespace {

// POST .../bindings modifies the Pod that the Binding names.
bool is_binding(const api::Resource& r) { return r.is("", "bindings"); }

// `Deployment in version "v1" cannot be handled as a Deployment: ...`
std::string cannot_handle(const Target& target, const Value& doc, std::string_view reason) {
  const std::string_view kind = target.resource->kind;
  std::string_view given = api::metav1::PartialObjectMetadata(doc).kind();
  if (given.empty()) given = kind;
  return std::string(given) + " in version \"" + std::string(target.resource->version) +
         "\" cannot be handled as a " + std::string(kind) + ": " + std::string(reason);
}

// The error quotes the patch for a strategic merge patch, and the result for other types.
Error bad_patch(const Write& patch, const Value& doc, const std::string& reason) {
  api::FieldErrors causes;
  const bool strategic = patch.patch_type == api::PatchType::strategic;
  causes.invalid("patch", strategic ? api::go_text(patch.object) : api::to_json(doc), reason);
  return causes.to_error("", "", "");
}

Result<void> report_strict_errors(const Target& target, const Value& doc,
                                  std::vector<std::string> problems, const WriteContext& context,
                                  const Write* patch) {
  // Upstream reads a patch before its result. In an object it follows the order of the text, which
  // is not known here; the conformance suite expects an unknown field before a duplicate.
  problems.insert(patch ? problems.begin() : problems.end(), context.duplicate_fields.begin(),
                  context.duplicate_fields.end());
  if (problems.empty() || context.field_validation == FieldValidation::ignore) return {};
  if (context.field_validation == FieldValidation::warn) {
    if (context.warnings) {
      context.warnings->insert(context.warnings->end(), problems.begin(), problems.end());
    }
    return {};
  }
  const std::string reason = "strict decoding error: " + join(problems, ", ");
  const bool merged = patch && patch->patch_type != api::PatchType::apply;
  return merged ? bad_patch(*patch, doc, reason) : bad_request(cannot_handle(target, doc, reason));
}

// Checks kind and apiVersion, and sets them where the request may leave them out.
Result<void> check_and_set_type_meta(const Target& target, Value& doc, std::string_view kind,
                                     std::string_view api_version, const Write* patch) {
  const bool merged = patch && patch->patch_type != api::PatchType::apply;
  // Upstream copies the result of a strategic merge patch into the expected type.
  const bool ignored = merged && patch->patch_type == api::PatchType::strategic;
  const bool required = target.resource->custom && target.subresource != "scale";
  for (const auto& [field, expected] : {std::pair("apiVersion", api_version), {"kind", kind}}) {
    const Value& given = doc[field];
    const auto& text = given.as_string();
    if (text == expected) continue;
    if (expected == "v1" && text == "/v1" && !target.resource->custom) {
      doc.set(field, expected);  // the core group has an empty name
      continue;
    }
    if (merged && !ignored && !required && text.empty() && expected == api_version)
      return bad_request("a patch must not remove apiVersion");
    if (required && expected == kind && !text.empty() && (merged || !patch)) {
      api::FieldErrors problems;
      problems.invalid("kind", text, fmt::format("must be {}", kind));
      return problems.to_error(target.resource->group, text, api::object_meta(doc).name());
    }
    std::string reason;
    if (!given.is_string() && !given.is_null()) {
      reason = fmt::format("{} must be a string", field);
    } else if (text.empty() ? required : !ignored) {
      const char* what = expected == kind ? "kind" : "API version";
      reason = fmt::format("the {0} in the data ({1}) does not match the expected {0} ({2})", what,
                           text, expected);
    }
    if (!reason.empty()) {
      if (merged) return bad_patch(*patch, doc, reason);
      return bad_request(expected == kind ? cannot_handle(target, doc, reason) : reason);
    }
    doc.set(field, expected);
  }
  return {};
}

Result<void> check_undecoded(const Target& target, const Value& doc) {
  const auto validate = strategy_of(*target.resource).validate_undecoded;
  if (!validate || !target.subresource.empty()) return {};
  api::FieldErrors problems;
  validate(doc, problems);
  if (problems.empty()) return {};
  return errors::invalid(*target.resource, api::object_meta(doc).name(), problems);
}

constexpr const char* kRepeatedOwners = ".metadata.ownerReferences: duplicate entries were removed";

// Returns whether there were any.
bool drop_repeated_owners(Value& doc) {
  if (api::object_meta(doc).owner_references().size() < 2) return false;
  std::set<std::string> seen;
  return edit_metadata(doc).owner_references().erase_if(
      [&](auto owner) { return !seen.insert(api::to_json(owner.json())).second; });
}

api::FieldErrors validate_document(const Target& target, const Value& doc, const Value* old) {
  api::FieldErrors problems;
  const api::Resource& served = *target.resource;
  // These have rules of their own in the request's API version.
  if (served.is("events.k8s.io", "events")) {
    Value served_doc = doc, before = old ? *old : Value();
    to_served(served, served_doc);
    if (old) to_served(served, before);
    api::validate(served, served_doc, old ? &before : nullptr, target.subresource, problems);
    if (!problems.empty()) return problems;
  }
  const api::Resource& hub = keys::hub(served);
  Value replaced;
  if (old && hub.is("storage.k8s.io", "storageclasses") &&
      wellknown::replaces_local_path_class(*old, doc)) {
    // These fields are otherwise immutable.
    const api::storagev1::StorageClass next(doc);
    replaced = *old;
    api::edit<api::storagev1::StorageClass>(replaced)
        .set_provisioner(next.provisioner())
        .set_parameters(next.parameters())
        .set_reclaim_policy(next.reclaim_policy());
    old = &replaced;
  }
  api::validate(hub, doc, old, target.subresource, problems);
  // An immutable field may be rewritten in an equivalent form. That is rare, so the copy is made
  // only after a failure.
  if (old && !problems.empty()) {
    Value aligned = *old;
    if (api::align_equivalent(*hub.type, aligned, doc, api::Equivalence::semantic)) {
      problems = api::FieldErrors();
      api::validate(hub, doc, &aligned, target.subresource, problems);
    }
  }
  return problems;
}

// The JSON of the spec, if `doc` shares that with `old`, which may be null. Otherwise "".
std::string_view shared_spec(const Value& doc, const api::Object* old) {
  const bool shared = old != nullptr && api::is_same_object(doc["spec"], old->root()["spec"]);
  return shared ? scan::find(old->json(), {"spec"}) : "";
}

// Decodes the Binding, Eviction or TokenRequest of a POST.
Result<void> decode_subresource_request(Write& write, const WriteContext& context) {
  const Target& t = write.target;
  if (t.subresource.empty()) return decode_document(t, *t.resource->type, write.object, context);
  const api::Subresource* sub = t.resource->subresource(t.subresource);
  if (!sub || !sub->type || (sub->verbs & api::kCreate) == 0)
    return errors::method_not_allowed(*t.resource, "create");
  // Upstream still accepts this version of an Eviction.
  if (t.subresource == "eviction" &&
      api::metav1::PartialObjectMetadata(write.object).api_version() == "policy/v1beta1") {
    api::edit<api::metav1::PartialObjectMetadata>(write.object).set_api_version("policy/v1");
  }
  return decode_document(t, *sub->type, write.object, context);
}

}  // namespace

Result<void> decode_document(const Target& target, const api::Type& type, Value& doc,
                             const WriteContext& context, const Write* patch) {
  const api::Resource& resource = *target.resource;
  if (!doc.is_object()) {
    return bad_request("the object provided is unrecognized (must be of type " +
                       std::string(resource.kind) + "): it is not a JSON object");
  }
  std::string_view kind = resource.kind;
  std::string api_version = api::api_version_of(resource);
  if (const api::Subresource* sub = resource.subresource(target.subresource)) {
    kind = sub->kind;
    if (!sub->version.empty()) {
      api_version =
          api::GroupVersion{std::string(sub->group), std::string(sub->version)}.to_string();
    }
  }
  SKIFF_CHECK(check_and_set_type_meta(target, doc, kind, api_version, patch));
  SKIFF_CHECK(check_undecoded(target, doc));
  std::vector<std::string> unknown;
  const bool strategic = patch && patch->patch_type == api::PatchType::strategic;
  const bool applied = patch && patch->patch_type == api::PatchType::apply;
  bool repeated_owners = false;
  const Result<void> ok = offload([&]() -> Result<void> {
    const auto decode = strategic ? api::decode_patched
                        : applied ? api::decode_applied
                                  : api::decode;
    SKIFF_CHECK(decode(type, doc, &unknown));
    repeated_owners = drop_repeated_owners(doc);
    return {};
  });
  if (!ok) {
    if (ok.error().code != Code::bad_request) return ok.error();
    if (patch && !applied) return bad_patch(*patch, doc, ok.error().message);
    return bad_request(cannot_handle(target, doc, ok.error().message));
  }
  // An apply has already refused undeclared fields, except in objects that declare none.
  if (applied && resource.custom) unknown.clear();
  SKIFF_CHECK(report_strict_errors(target, doc, std::move(unknown), context, patch));
  if (repeated_owners) context.warn(kRepeatedOwners);
  const auto metadata = edit_metadata(doc);
  metadata.clear_self_link();
  const auto& ns = metadata.view().namespace_();
  if (!resource.namespaced) {
    metadata.clear_namespace();
  } else if (ns.empty()) {
    if (!target.ns.empty()) metadata.set_namespace(target.ns);
  } else if (!target.ns.empty() && ns != target.ns) {
    return bad_request(
        target.name.empty()
            ? "the namespace of the provided object does not match the namespace sent on the "
              "request"
            : "the namespace of the object (" + ns +
                  ") does not match the namespace on the request (" + target.ns + ")");
  }
  return {};
}

void remove_repeated_owners(Value& doc, const WriteContext& context) {
  if (drop_repeated_owners(doc)) context.warn(kRepeatedOwners);
}

Result<void> decode_request(const Target& target, Value& doc, const WriteContext& context) {
  return decode_document(target, *target.resource->type, doc, context);
}

Result<void> set_defaults(const api::Resource& resource, Value& doc) {
  return offload([&] { api::apply_defaults(resource, doc); });
}

void drop_disabled_fields(Call& call, Value& doc, const Value* old) {
  for (const std::string& warning : api::drop_disabled_fields(*call.resource.type, doc, old))
    call.warn(warning);
}

Result<void> run_mutating_plugins(Call& call, Value& doc, const Value* old) {
  const AdmissionRequest request{.operation = old ? Operation::update : Operation::create,
                                 .target = &call.target,
                                 .resource = &call.resource,
                                 .context = &call.context,
                                 .object = &doc,
                                 .old = old,
                                 .dependencies = &call.dependencies};
  const auto before_admission = strategy_of(call.resource).before_admission;
  if (before_admission && !is_for_binding(request)) before_admission(call, doc, old);
  return call.core.chain.mutate(request);
}

Result<void> check_document(Call& call, const Value& doc, const Value* old) {
  api::FieldErrors problems;
  SKIFF_CHECK(offload([&] { problems = validate_document(call.target, doc, old); }));
  const Strategy& strategy = strategy_of(call.resource);
  if (strategy.validate) strategy.validate(call, doc, old, problems);
  if (problems.empty()) {
    for (const auto& warning : problems.warnings()) call.warn(warning);
    return {};
  }
  return errors::invalid(call.resource, api::object_meta(doc).name(), problems);
}

store::Op put_op(const api::Resource& resource, std::string key, const Value& doc,
                 std::string_view managed_fields, std::optional<Revision> expect,
                 std::string_view spec) {
  Encoded encoded = encode(doc, managed_fields, spec);
  store::Op op;
  op.key = std::move(key);
  op.value = std::move(encoded.json);
  op.revision_slot = encoded.slot;
  op.expect = expect;
  op.attributes = attributes_of(resource, doc);
  op.is_volatile = resource.is_volatile;
  return op;
}

store::Op put_op(const api::Resource& resource, const store::Item& item, const Value& doc) {
  const ObjectPtr old = scan::held_object(item);
  return put_op(resource, item.key, doc, old ? old->managed_fields() : managed_fields_of(item),
                item.modified, shared_spec(doc, old.get()));
}

Result<void> add_put(Call& call, std::string key, Revision expect, Plan& plan) {
  store::Op op;
  SKIFF_CHECK(offload([&] {
    const std::string_view spec = shared_spec(plan.document, plan.decoded.get());
    // Later updates copy the document, so it must stay well below their limit.
    if (is_on_worker()) StepLimit::charge(plan.document.footprint() / 2 * (expect ? 3 : 4));
    const std::string_view managed_fields =
        plan.attempt.was_too_large ? std::string_view() : managed_fields_after(plan);
    op = put_op(call.resource, std::move(key), plan.document, managed_fields, expect, spec);
  }));
  SKIFF_CHECK(check_memory(call, op, plan));
  plan.op = std::move(op);
  return {};
}

store::Op erase_op(const api::Resource& resource, const store::Item& item) {
  Encoded encoded = without_revision(item.value);
  store::Op op;
  op.type = store::Op::Type::erase;
  op.key = item.key;
  op.value = std::move(encoded.json);
  op.revision_slot = encoded.slot;
  op.expect = item.modified;
  op.attributes = item.attributes;
  op.is_volatile = resource.is_volatile;
  return op;
}

ItemPtr success_status(const Target&, const ItemPtr& item) {
  static const std::string kSuccess =
      R"({"kind":"Status","apiVersion":"v1","metadata":{},"status":"Success","code":201})";
  return make_item(item->key, kSuccess, item->created, item->modified);
}

Result<void> check_update_preconditions(const api::Resource& resource, const Value& doc,
                                        const Value& old) {
  const auto metadata = api::object_meta(doc), was = api::object_meta(old);
  const auto& name = was.name();
  const auto& uid = metadata.uid();
  if (!uid.empty() && uid != was.uid()) {
    return errors::conflict(
        resource, name,
        "Precondition failed: UID in precondition: " + uid + ", UID in object meta: " + was.uid());
  }
  const auto& revision = metadata.resource_version();
  if (revision.empty() || revision == "0" || revision == was.resource_version()) return {};
  if (revision.find_first_not_of("0123456789") != std::string::npos) {
    return Error{Code::internal,
                 "metadata.resourceVersion is not a number: " + api::to_json(Value(revision))};
  }
  return errors::modified(resource, name);
}

std::vector<std::string> keys_to_lock(const Core& core, const Write& write) {
  const Target& t = write.target;
  std::vector<std::string> keys;
  const bool binding = is_binding(*t.resource);
  if (write.type == Write::Type::create && t.subresource.empty() && !binding) return keys;
  if (binding) {
    keys.push_back(keys::of("", "pods", t.ns, api::object_meta(write.object).name()));
    return keys;
  }
  keys.push_back(keys::of(*t.resource, t.ns, t.name));
  if (t.subresource != "eviction") return keys;
  const ItemPtr pod = core.find("", "pods", t.ns, t.name);
  if (!pod) return keys;
  const api::Ptr<api::corev1::Pod> evicted(object_of(pod));
  const auto budgets = budgets_of(core, *evicted);
  if (!budgets) return keys;  // the plan fails in the same way
  for (const ItemPtr& budget : *budgets) keys.push_back(budget->key);
  return keys;
}

Result<ItemPtr> find_replaced(const Core& core, const Target& target, const Plan& plan) {
  if (!target.resource->custom)
    return core.store.get(keys::of(*target.resource, target.ns, target.name));
  if (!plan.replaces) return errors::not_found(*target.resource, target.name);
  return plan.replaces;
}

Result<void> draft(Core& core, Write& write, const WriteContext& context, Plan& plan) {
  const Target& t = write.target;
  plan.dry_run = context.dry_run || write.delete_options.dry_run;
  switch (write.type) {
    case Write::Type::create:
      if (t.subresource.empty() && !is_binding(*t.resource))
        return draft_create(core, write, context, plan);
      SKIFF_CHECK(decode_subresource_request(write, context));
      if (t.subresource == "eviction") return draft_eviction(core, write, plan);
      if (t.subresource == "token") return draft_token(core, write, context, plan);
      return draft_binding(core, write, context, plan);
    case Write::Type::update:
      return draft_update(core, write, context, plan);
    case Write::Type::patch:
      return draft_patch(core, write, context, plan);
    case Write::Type::remove:
      if (!t.subresource.empty()) return errors::method_not_allowed(*t.resource, "delete");
      return draft_remove(core, write, context, plan);
  }
  return errors::internal("unknown kind of write");
}

AdmissionRequest admission_request(const Write& write, const WriteContext& context, Plan& plan) {
  AdmissionRequest request;
  request.operation = plan.operation;
  request.target = &write.target;
  request.resource = &keys::hub(*write.target.resource);
  request.context = &context;
  request.dependencies = &plan.dependencies;
  if (plan.operation != Operation::remove) request.object = &plan.document;
  if (request.object && plan.content == Content::object)
    request.managed_fields = &plan.managed_fields;
  if (plan.operation == Operation::remove) request.delete_options = &write.delete_options;
  if (plan.replaces && plan.operation != Operation::create) {
    const bool scale = write.target.subresource == "scale";
    request.before =
        object_of(scale ? scale_of(*write.target.resource, plan.replaces) : plan.replaces);
    request.old = &request.before->root();
  }
  return request;
}

Result<void> finish(Core& core, const Write& write, const WriteContext& context, Plan& plan) {
  Call call{core, write.target, keys::hub(*write.target.resource), context, plan.dependencies};
  return plan.finish(call, write, plan);
}

Result<void> admit(Core& core, const Write& write, const WriteContext& context, Plan& plan) {
  if (plan.attempt.admitted == Admitted::all) return {};
  // A request for a token writes nothing, and has to be permitted all the same.
  const bool unchanged = !plan.op && plan.operation != Operation::create;
  plan.validation.only_hooks = unchanged || context.bootstrap;
  plan.validation.unchanged = unchanged && context.user && !context.bootstrap;
  if (plan.validation.only_hooks && !plan.validation.unchanged && !plan.validation.with_hooks)
    return {};
  return core.chain.validate(admission_request(write, context, plan), plan.validation);
}

}  // namespace skiff::registry
