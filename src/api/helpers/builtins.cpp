#include "skiff/api/helpers/builtins.hpp"

#include "skiff/api/editors/storage.hpp"
#include "skiff/api/helpers/views.hpp"

namespace skiff::api {

Value local_path_class() {
  Value out;
  const auto storage_class = edit<storagev1::StorageClass>(out);
  storage_class.set_kind("StorageClass").set_api_version("storage.k8s.io/v1");
  const auto metadata = storage_class.metadata().set_name("local-path");
  metadata.annotations().set("storageclass.kubernetes.io/is-default-class", "true");
  storage_class.set_provisioner(kLocalPathProvisioner)
      .set_reclaim_policy(corev1::PersistentVolumeReclaimPolicy::kDelete)
      .set_volume_binding_mode(storagev1::VolumeBindingMode::kWaitForFirstConsumer)
      .set_allow_volume_expansion(true);
  return out;
}

bool replaces_local_path_class(const Value& current, const Value& next) {
  return object_meta(current).name() == "local-path" &&
         storagev1::StorageClass(current).provisioner() == kLocalPathProvisioner &&
         storagev1::StorageClass(next).provisioner() == "rancher.io/local-path";
}

}  // namespace skiff::api
