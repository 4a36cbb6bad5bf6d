#include "write/manager_versions.hpp"

#include "skiff/api/crd.hpp"
#include "storage/conversion.hpp"
#include "storage/keys.hpp"

namespace skiff::registry {

const api::Resource* ManagerVersions::find(std::string_view api_version) const {
  const api::Resource& served = *target_.resource;
  if (served.custom) return find_version(served, api_version);
  const auto gv = api::GroupVersion::parse(api_version);
  if (!gv) return nullptr;
  const api::Resource* other = api::find_resource(gv->group, gv->version, served.plural);
  return other && &keys::hub(*other) == &keys::hub(served) ? other : nullptr;
}

const api::Type* ManagerVersions::type(std::string_view api_version) const {
  const api::Resource* version = find(api_version);
  return version ? version->type : nullptr;
}

bool ManagerVersions::converts_by_crd() const { return target_.resource->custom != nullptr; }

Result<Value> ManagerVersions::convert(const Value& doc, std::string_view api_version) const {
  const api::Resource* to = find(api_version);
  if (!to) {
    return Error{Code::internal,
                 fmt::format("request to convert CR to an invalid group/version: {}", api_version)};
  }
  if (converts_by_crd()) return plan_.custom.conversions.convert(target_.resource.sibling(to), doc);
  const api::Resource* from = find(api::metav1::TypeMeta(doc).api_version());
  Value out = doc;
  if (from) to_stored(*from, out);
  to_served(*to, out);
  return out;
}

}  // namespace skiff::registry
