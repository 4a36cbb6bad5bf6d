#include "custom_resources.hpp"

namespace skiff::controllers {

std::optional<CustomResource> custom_resource(Crd definition) {
  if (!api::is_condition_true(definition, "Established")) return std::nullopt;
  const auto spec = definition.spec();
  const std::string* version = nullptr;
  for (const auto v : spec.versions()) {
    if (v.served() && (!version || v.storage())) version = &v.name();
  }
  if (!version) return std::nullopt;
  return CustomResource{{spec.group(), *version, spec.names().plural()},
                        spec.names().kind(),
                        spec.scope() == apiextensionsv1::ResourceScope::kNamespaced};
}

}  // namespace skiff::controllers
