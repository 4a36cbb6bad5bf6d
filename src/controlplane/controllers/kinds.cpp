#include "kinds.hpp"

#include "skiff/api/schema.hpp"

namespace skiff::controllers {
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
