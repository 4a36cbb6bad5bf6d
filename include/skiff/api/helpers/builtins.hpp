// Objects that skiff creates for its built-in add-ons. Applying the upstream manifest of the same
// name replaces them.
#pragma once

#include "skiff/api/value.hpp"

namespace skiff::api {

inline constexpr const char* kLocalPathProvisioner = "skiff.io/local-path";

// The default StorageClass: a directory on the node of the first consuming pod.
inline Value local_path_class() {
  Value doc = Value::object({{"kind", "StorageClass"}, {"apiVersion", "storage.k8s.io/v1"}});
  doc.set("metadata", Value::object({{"name", "local-path"}}));
  doc.member("metadata")
      .set("annotations", Value::object({{"storageclass.kubernetes.io/is-default-class", "true"}}));
  doc.set("provisioner", kLocalPathProvisioner);
  doc.set("reclaimPolicy", "Delete");
  doc.set("volumeBindingMode", "WaitForFirstConsumer");
  doc.set("allowVolumeExpansion", true);
  return doc;
}

// True if the StorageClass `next` is local-path-provisioner's, and `current` is the built-in one.
inline bool replaces_local_path_class(const Value& current, const Value& next) {
  return current["metadata"]["name"].as_string() == "local-path" &&
         current["provisioner"].as_string() == kLocalPathProvisioner &&
         next["provisioner"].as_string() == "rancher.io/local-path";
}

// Upstream's CRDs name a pull request in this annotation, and the built-in ones the repository.
inline bool is_builtin_gateway_definition(const Value& crd) {
  return crd["metadata"]["annotations"]["api-approved.kubernetes.io"].as_string() ==
         "https://github.com/kubernetes-sigs/gateway-api";
}

}  // namespace skiff::api
