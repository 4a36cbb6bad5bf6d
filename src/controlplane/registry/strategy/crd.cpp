// status.storedVersions of a CustomResourceDefinition, and the CAs of its conversion webhook.
#include "skiff/api/client/conversion_ca.hpp"
#include "skiff/api/editors/apiextensions.hpp"
#include "skiff/api/helpers/conditions.hpp"
#include "skiff/api/helpers/views.hpp"
#include "skiff/controlplane/registry/scan.hpp"
#include "skiff/lib/base/offload.hpp"
#include "storage/keys.hpp"
#include "strategy/strategy.hpp"

namespace skiff::registry::crds {
namespace {

using Definition = api::apiextensionsv1::CustomResourceDefinition;

std::set<std::string> version_names(Definition crd) {
  std::set<std::string> names;
  for (const auto version : crd.spec().versions()) names.insert(version.name());
  return names;
}

bool has_webhook(Definition crd) {
  return crd.spec().conversion().strategy() ==
         api::apiextensionsv1::ConversionStrategyType::kWebhook;
}

const api::String& ca_bundle_of(Definition crd) {
  return crd.spec().conversion().webhook().client_config().ca_bundle();
}

// A built-in CRD that has no objects gives way to one with other versions, such as those of an
// earlier release, which a cluster without the built-in one would accept.
Result<void> forget_unused_builtin_versions(Call& call, Value& doc, const Value& old) {
  const auto is_builtin = [&](const ReplaceableRule& rule) { return rule(call.resource, old); };
  if (std::ranges::none_of(call.core.options.extensions.replaceable, is_builtin)) return {};
  const auto spec = Definition(old).spec();
  const std::set<std::string> names = version_names(Definition(doc));
  std::vector<std::string> stored = api::to_vector(Definition(doc).status().stored_versions());
  if (std::erase_if(stored, [&](const auto& name) { return !names.contains(name); }) == 0)
    return {};
  const auto objects = store::Range::prefix(keys::of(spec.group(), spec.names().plural(), "", ""));
  SKIFF_TRY(const store::Page page, call.core.store.range(objects, 1, 0, store::Detail::deferred));
  if (!page.items.empty()) return {};
  call.dependencies.guards.push_back({objects, 0});
  api::edit<Definition>(doc).status().set_stored_versions(stored);
  return {};
}

}  // namespace

Result<std::set<std::string>> versions_in_use(const Core& core, std::string_view group,
                                              std::string_view plural) {
  const auto range = store::Range::prefix(keys::of(group, plural, "", ""));
  SKIFF_TRY(const store::Page page, core.store.range(range, 0, 0, store::Detail::summary));
  std::set<std::string_view> quoted;
  for (const ItemPtr& item : page.items) quoted.insert(quoted_api_version(*item));
  std::set<std::string> names;
  for (const std::string_view text : quoted) {
    if (const auto parsed = api::GroupVersion::parse(scan::text(text)))
      names.insert(parsed->version);
  }
  return names;
}

void add_stored_version(Value& doc, const std::string& name) {
  const auto stored = api::edit<Definition>(doc).status().stored_versions();
  if (!stored.view().contains(name)) stored.add(name);
}

// Objects may still be stored in any version that has ever been the storage version.
Result<void> on_create(Call&, Value& doc) {
  // Validation rejects a second storage version.
  const auto version =
      Definition(doc).spec().versions().find_if([](auto v) { return v.storage(); });
  if (version.is_set()) add_stored_version(doc, std::string(version.name()));
  return {};
}

// 0.1.0 may have left objects in a version that the CRD no longer had, so that the migration could
// not list it. Validation rejects the removal of a version that is added here.
Result<void> on_update(Call& call, Value& doc, const Value& old) {
  SKIFF_CHECK(on_create(call, doc));
  SKIFF_CHECK(forget_unused_builtin_versions(call, doc, old));
  const Definition before(old);
  const bool had_webhook = has_webhook(before), keeps_webhook = has_webhook(Definition(doc));
  if (!had_webhook && !keeps_webhook) return {};
  const auto old_names = version_names(before), names = version_names(Definition(doc));
  if (had_webhook == keeps_webhook && old_names == names) return {};
  SKIFF_TRY(const auto used,
            versions_in_use(call.core, before.spec().group(), before.spec().names().plural()));
  for (const std::string& name : used) {
    if (old_names.contains(name) || names.contains(name)) add_stored_version(doc, name);
  }
  return {};
}

// With a status subresource, upstream refuses these keywords at the root even if they are empty.
void validate_undecoded(const Value& doc, api::FieldErrors& errors) {
  const auto versions = Definition(doc).spec().versions();
  for (std::size_t i = 0; i < versions.size(); ++i) {
    if (!versions[i].subresources().status().is_set()) continue;
    const Value& schema = versions[i].schema().open_apiv3_schema().json();
    for (const std::string_view keyword :
         {"enum", "allOf", "oneOf", "anyOf", "patternProperties", "dependencies", "definitions",
          "x-kubernetes-list-map-keys"}) {
      const Value& given = schema[keyword];
      if (!given.empty() || !(given.is_array() || given.is_object())) continue;
      errors.invalid(
          fmt::format("spec.versions[{}].schema.openAPIV3Schema", i), keyword,
          "is not allowed at the root of the schema if the status subresource is enabled");
    }
  }
}

// Until a CRD is established, its controller waits for a valid bundle.
void validate(Call&, const Value& doc, const Value* old, api::FieldErrors& errors) {
  const Definition crd(doc), before = api::view_or_null<Definition>(old);
  if (!api::is_condition_true(before, "Established") || ca_bundle_of(crd) == ca_bundle_of(before))
    return;
  bool breaks_webhook = false;
  const auto checked = offload([&] {
    breaks_webhook =
        client::has_invalid_conversion_ca(crd) && !client::has_invalid_conversion_ca(before);
  });
  if (!checked || breaks_webhook) {
    errors.invalid("spec.conversion.webhookClientConfig.caBundle", ca_bundle_of(crd),
                   "unable to load root certificates: it has no valid certificate in PEM format");
  }
}

}  // namespace skiff::registry::crds
