#include "skiff/api/wellknown/local_path_class.hpp"

#include "skiff/api/editors/storage.hpp"
#include "skiff/api/helpers/views.hpp"
#include "skiff/api/wellknown/local_path.hpp"

namespace skiff::wellknown {

namespace corev1 = api::corev1;
namespace storagev1 = api::storagev1;

api::Value local_path_class() {
  api::Value out;
  const auto storage_class = api::edit<storagev1::StorageClass>(out);
  storage_class.set_kind("StorageClass").set_api_version("storage.k8s.io/v1");
  const auto metadata = storage_class.metadata().set_name("local-path");
  metadata.annotations().set("storageclass.kubernetes.io/is-default-class", "true");
  storage_class.set_provisioner(local_path::kProvisioner)
      .set_reclaim_policy(corev1::PersistentVolumeReclaimPolicy::kDelete)
      .set_volume_binding_mode(storagev1::VolumeBindingMode::kWaitForFirstConsumer)
      .set_allow_volume_expansion(true);
  return out;
}

bool replaces_local_path_class(const api::Value& current, const api::Value& next) {
  return api::object_meta(current).name() == "local-path" &&
         storagev1::StorageClass(current).provisioner() == local_path::kProvisioner &&
         storagev1::StorageClass(next).provisioner() == local_path::kRancherProvisioner;
}

}  // namespace skiff::wellknown
