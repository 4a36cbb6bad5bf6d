// Plans the creation of an object.
#include "core/errors.hpp"
#include "skiff/api/crd.hpp"
#include "skiff/api/editors/common.hpp"
#include "skiff/api/views/apiextensions.hpp"
#include "skiff/api/views/batch.hpp"
#include "skiff/lib/base/text.hpp"
#include "storage/conversion.hpp"
#include "storage/encode.hpp"
#include "storage/keys.hpp"
#include "strategy/strategy.hpp"
#include "write/managed_fields.hpp"
#include "write/plan.hpp"

namespace skiff::registry {
namespace {

// A longer generateName is truncated, so that the suffix fits.
constexpr std::size_t kMaxNameBase = 58;
constexpr std::size_t kSuffixLength = 5;

void generate_name(Core& core, api::Editor<api::metav1::ObjectMeta> metadata, Plan& plan) {
  const std::string base = metadata.view().generate_name().substr(0, kMaxNameBase);
  if (base.empty()) return;  // validation reports the missing name
  // A stage that is repeated for a conversion must produce the same document.
  if (!plan.name_suffix) plan.name_suffix = core.env.random->name_suffix(kSuffixLength);
  metadata.set_name(base + *plan.name_suffix);
}

void fill_system_fields(Core& core, Value& doc, const Strategy& strategy) {
  const auto metadata = edit_metadata(doc);
  metadata.set_uid(core.env.random->uuid()).set_creation_timestamp(core.now());
  metadata.clear_deletion_timestamp();
  metadata.clear_deletion_grace_period_seconds();
  metadata.clear_resource_version();
  if (strategy.has_generation) metadata.set_generation(1);
}

Result<void> fill_status(const api::Resource& resource, const Strategy& strategy, Value& doc) {
  const auto object = api::edit<api::commonv1::Object>(doc);
  if (!strategy.initial_status.empty()) {
    SKIFF_TRY(Value status, api::parse_json(strategy.initial_status));
    object.set_status(api::Document<api::commonv1::Status>(std::move(status)));
  } else if (!strategy.keeps_status && resource.subresource("status")) {
    object.clear_status();
  }
  return {};
}

void inherit_labels(Value& job) {
  const auto labels = edit_metadata(job).labels();
  for (const auto [key, value] : api::batchv1::Job(job).spec().template_().metadata().labels()) {
    labels.set(key, value);
  }
}

Result<void> finish_create(Call& call, const Write& write, Plan& plan) {
  Value& doc = plan.document;
  const Strategy& strategy = strategy_of(call.resource);
  // As upstream, mutating admission sees no generated name, and may choose one itself.
  if (api::object_meta(doc).name().empty()) generate_name(call.core, edit_metadata(doc), plan);
  fill_system_fields(call.core, doc, strategy);
  SKIFF_CHECK(fill_status(*call.target.resource, strategy, doc));
  // A CRD may have a default for the status that was just removed.
  if (call.resource.custom && is_storage_version(call.resource) &&
      api::apiextensionsv1::JSONSchemaProps(*call.resource.type->schema)
          .properties()["status"]
          .has_default())
    SKIFF_CHECK(set_defaults(call.resource, doc));
  drop_disabled_fields(call, doc, nullptr);
  if (strategy.on_create) SKIFF_CHECK(strategy.on_create(call, doc));
  if (strategy.inherits_labels && plan.as_sent.has_no_labels) inherit_labels(doc);
  SKIFF_CHECK(check_document(call, doc, nullptr));

  const auto& name = api::object_meta(doc).name();
  return add_put(call, keys::of(call.resource, write.target.ns, name), 0, plan);
}

}  // namespace

Result<void> draft_create(Core& core, Write& write, const WriteContext& context, Plan& plan) {
  plan.document = std::move(write.object);
  return draft_new(core, write.target, context, plan);
}

Result<void> draft_new(Core& core, Target& target, const WriteContext& context, Plan& plan,
                       const Write* apply) {
  const api::Resource& served = *target.resource;
  const api::Resource& hub = keys::hub(served);
  if (served.custom && served.custom->terminating) {
    return errors::forbidden(served, api::object_meta(plan.document).name(),
                             "create not allowed while custom resource definition is terminating");
  }
  if (!served.allows(api::kCreate)) return errors::method_not_allowed(served, "create");
  plan.operation = Operation::create;
  plan.finish = finish_create;
  Value& doc = plan.document;
  const Value managed_fields = take_managed_fields(doc);
  SKIFF_CHECK(decode_document(target, *served.type, doc, context, apply));
  const auto metadata = edit_metadata(doc);
  if (served.namespaced && target.ns.empty()) target.ns = metadata.view().namespace_();
  if (served.namespaced && target.ns.empty()) {
    return bad_request("an empty namespace may not be set during creation");
  }
  // A dry run may submit an object exactly as it was read, and so may an apply that recreates it.
  plan.as_sent.has_version =
      !context.dry_run && target.name.empty() &&
      parse_integer<std::uint64_t>(metadata.view().resource_version()).value_or(0) != 0;
  metadata.clear_resource_version();
  if (!target.name.empty()) SKIFF_CHECK(check_name(target, doc));
  // The server sets these, so the creator does not own them.
  metadata.clear_uid();
  metadata.clear_creation_timestamp();
  metadata.clear_deletion_timestamp();
  metadata.clear_deletion_grace_period_seconds();
  plan.as_sent.has_no_labels = metadata.view().labels().empty();
  SKIFF_CHECK(set_defaults(served, doc));
  // Server-side apply has already computed managedFields.
  if (!plan.managed_fields) {
    SKIFF_CHECK(track_fields(core, target, context, managed_fields, plan));
  }
  if (keys::converts(served)) {
    to_stored(served, doc);
    SKIFF_CHECK(set_defaults(hub, doc));
  }
  Call call{core, target, hub, context, plan.dependencies};
  return run_mutating_plugins(call, doc, nullptr);
}

}  // namespace skiff::registry
