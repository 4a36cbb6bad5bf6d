// Resolves extended resource names to DeviceClasses.
#include "skiff/api/helpers/extended_resources.hpp"

#include "skiff/api/helpers/views.hpp"
#include "skiff/api/views/resource.hpp"

namespace skiff::api {

std::map<std::string, std::string, std::less<>> extended_resource_classes(
    const std::vector<ObjectPtr>& device_classes) {
  const auto created = [](const ObjectPtr& c) {
    return object_meta(c->root()).creation_timestamp();
  };
  std::map<std::string, std::string, std::less<>> out;
  std::map<std::string, ObjectPtr> named;
  for (const ObjectPtr& device_class : device_classes) {
    out.emplace("deviceclass.resource.kubernetes.io/" + device_class->name(), device_class->name());
    const auto& resource =
        resourcev1::DeviceClass(device_class->root()).spec().extended_resource_name();
    if (resource.empty()) continue;
    ObjectPtr& known = named[resource];
    if (!known || created(known) < created(device_class)) known = device_class;
  }
  for (const auto& [resource, device_class] : named) out.emplace(resource, device_class->name());
  return out;
}

}  // namespace skiff::api
