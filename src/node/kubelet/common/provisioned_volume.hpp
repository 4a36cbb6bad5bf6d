// Recognizes the PersistentVolumes that the built-in local-path provisioner has made.
#pragma once

#include "common/api_types.hpp"
#include "skiff/api/wellknown/local_path.hpp"

namespace skiff::kubelet {

inline bool is_provisioned(corev1::PersistentVolume volume) {
  return volume.annotations()["pv.kubernetes.io/provisioned-by"] ==
         wellknown::local_path::kProvisioner;
}

}  // namespace skiff::kubelet
