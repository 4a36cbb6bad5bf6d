#include "write/manager_versions.hpp"

#include "skiff/api/crd.hpp"
#include "storage/conversion.hpp"
#include "storage/keys.hpp"

namespace skiff::registry {
namespace {

// In a version without the scale subresource, the count is put where no manager can own it.
const std::vector<std::string>& owned_replicas_path(const api::Resource& version) {
  static const std::vector<std::string> kUnowned = {"metadata", "replicas"};
  return version.custom->spec_replicas.empty() ? kUnowned : version.custom->spec_replicas;
}

}  // namespace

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

bool ManagerVersions::converts_by_crd() const {
  return target_.resource->custom && target_.subresource != "scale";
}

// A Scale changes one field, whose path each version declares. So it needs no webhook.
Value ManagerVersions::convert_replicas(const Value& doc, const api::Resource& from,
                                        const api::Resource& to) const {
  const Value* count = &doc;
  for (const std::string& name : owned_replicas_path(from)) count = &(*count)[name];
  Value out = &to == target_.resource.get() ? Value(plan_.decoded->root()) : Value::object();
  set_type(out, to);
  const std::span path(owned_replicas_path(to));
  Value* parent = &out;
  for (const std::string& name : path.first(path.size() - 1)) parent = &parent->member(name);
  parent->set(path.back(), *count);
  if (count->is_null()) parent->erase(path.back());
  return out;
}

Result<Value> ManagerVersions::convert(const Value& doc, std::string_view api_version) const {
  const api::Resource* to = find(api_version);
  if (!to) {
    return Error{Code::internal,
                 fmt::format("request to convert CR to an invalid group/version: {}", api_version)};
  }
  if (converts_by_crd()) return plan_.conversions.convert(target_.resource.sibling(to), doc);
  const api::Resource* from = find(api::metav1::TypeMeta(doc).api_version());
  if (to->custom) return convert_replicas(doc, from ? *from : *to, *to);
  Value out = doc;
  if (from) to_stored(*from, out);
  to_served(*to, out);
  return out;
}

}  // namespace skiff::registry
