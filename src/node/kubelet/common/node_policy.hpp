// The checks that a node enforces itself (Options::pod_security). A compromised API server may skip
// validation, and may change any field of a pod at any time. So each step that acts on a pod checks
// the copy that it uses. The functions are pure.
#pragma once

#include <string>
#include <string_view>

#include "common/api_types.hpp"
#include "common/pod.hpp"
#include "skiff/api/pod_security.hpp"
#include "skiff/api/wellknown/local_path.hpp"

namespace skiff::kubelet {

using SecurityLevel = api::pod_security::Level;

// Whether `name` can only mean a visible entry of the directory that it is appended to.
bool is_file_name(std::string_view name);
// Whether that holds for all names of the pod that the kubelet makes paths of. The kubelet creates
// such paths even for a pod that it rejects.
bool has_safe_file_names(corev1::Pod pod);

// Fails with forbidden unless the pod is valid and meets `level`. Of the ephemeral containers, only
// the one named `container` counts, so that a refused one does not end its pod.
Result<void> check_node_policy(SecurityLevel level, corev1::Pod pod,
                               std::string_view container = "");
// Above `privileged`, allows only CSI volumes and the local-path volumes in `storage_dir`.
Result<void> check_volume_policy(SecurityLevel level, corev1::PersistentVolume volume,
                                 const std::string& storage_dir);

// Recognizes the PersistentVolumes that the built-in local-path provisioner has made.
inline bool is_provisioned(corev1::PersistentVolume volume) {
  return volume.annotations()["pv.kubernetes.io/provisioned-by"] ==
         wellknown::local_path::kProvisioner;
}

}  // namespace skiff::kubelet
