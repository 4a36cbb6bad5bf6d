#include "authz/volume_restore.hpp"

#include "skiff/api/wellknown/local_path.hpp"

namespace skiff::apiserver {

std::vector<RequiredPermission> volume_restore_permissions(
    const registry::AdmissionRequest& request) {
  if (!request.resource->is("", "persistentvolumeclaims")) return {};
  const auto source = [](const api::Value* claim) -> const std::string& {
    return api::object_meta(claim).annotations()[wellknown::local_path::kRestoreFrom];
  };
  const std::string& volume = source(request.object);
  if (volume.empty() || volume == source(request.old)) return {};
  const Attributes a{
      .verb = "get", .resource = "persistentvolumes", .subresource = "history", .name = volume};
  return {{a, std::string("the annotation ") + wellknown::local_path::kRestoreFrom +
                  " gives access to the data of a deleted volume"}};
}

}  // namespace skiff::apiserver
