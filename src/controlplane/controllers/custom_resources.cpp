#include "custom_resources.hpp"

#include "skiff/api/crd.hpp"
#include "skiff/api/helpers/crd_status.hpp"
#include "skiff/api/schema.hpp"

namespace skiff::controllers {

std::optional<CustomResource> custom_resource(Crd definition) {
  if (!api::serves_objects(definition)) return std::nullopt;
  const auto spec = definition.spec();
  if (api::shadows_built_in(spec.group(), spec.names().plural())) return std::nullopt;
  const api::String* version = nullptr;
  for (const auto v : spec.versions()) {
    if (v.served() && (!version || v.storage())) version = &v.name();
  }
  for (const auto v : spec.versions()) {
    if (!version && v.storage() && definition.deleting()) version = &v.name();  // see compile_crd()
  }
  if (!version) return std::nullopt;
  return CustomResource{{spec.group(), *version, spec.names().plural()},
                        spec.names().kind(),
                        spec.scope() == apiextensionsv1::ResourceScope::kNamespaced};
}

std::vector<CustomResource> deletable_built_in_resources() {
  std::vector<CustomResource> out;
  constexpr std::uint16_t kNeeded = api::kList | api::kWatch | api::kDelete;
  for (const api::Resource& r : api::resources()) {
    const bool stored_here = (r.storage_group.empty() || r.storage_group == r.group) &&
                             (r.storage_version.empty() || r.storage_version == r.version);
    if ((r.verbs & kNeeded) != kNeeded || !stored_here) continue;
    Ref ref{std::string(r.group), std::string(r.version), std::string(r.plural), "", "", ""};
    out.push_back({std::move(ref), std::string(r.kind), r.namespaced});
  }
  return out;
}

Task<Result<std::vector<CustomResource>>> discover_deletable(ReadApi read_api, std::string group,
                                                             std::string version,
                                                             const char* verb) {
  SKIFF_CO_TRY(const Value list, co_await read_api("/apis/" + group + "/" + version, ApiQuery()));
  std::vector<CustomResource> out;
  for (const auto r : metav1::APIResourceList(list).resources()) {
    const auto allows = [r](std::string_view wanted) { return r.verbs().contains(wanted); };
    const bool subresource = r.name().find('/') != std::string::npos;
    if (subresource || !allows("list") || !allows("delete") || !allows(verb)) continue;
    out.push_back({Ref{group, version, r.name(), "", "", ""}, r.kind(), r.namespaced()});
  }
  co_return out;
}

namespace {

constexpr const char* kByKind = "controllers: by kind";

std::string key_of(std::string_view group, std::string_view kind) {
  return std::string(kind) + "." + std::string(group);
}

}  // namespace

RestMapper::RestMapper(client::TypedInformer<Crd> definitions) : definitions_(definitions) {
  definitions_.add_index(kByKind, [](Crd definition) {
    const auto spec = definition.spec();
    return std::vector<std::string>{key_of(spec.group(), spec.names().kind())};
  });
}

Result<Ref> RestMapper::find(const std::string& api_version, const std::string& kind) const {
  SKIFF_TRY(const api::GroupVersion version, api::GroupVersion::parse(api_version));
  for (const api::Resource& r : api::resources()) {
    if (r.group != version.group || r.kind != kind) continue;
    return Ref{version.group, std::string(r.version), std::string(r.plural), "", "", ""};
  }
  for (const Ptr<Crd>& definition : definitions_.by_index(kByKind, key_of(version.group, kind))) {
    if (const auto custom = custom_resource(*definition)) return custom->ref;
  }
  return Error{Code::not_found,
               "no matches for kind \"" + kind + "\" in group \"" + version.group + "\""};
}

}  // namespace skiff::controllers
