// The ConfigMap that tells tools such as Tilt where to push images (KEP-1755).
#pragma once

namespace skiff::localcluster {

inline constexpr const char* kHostingNamespace = "kube-public";
inline constexpr const char* kHostingName = "local-registry-hosting";
inline constexpr const char* kHostingManager = "skiff-up";  // its field manager, if it is skiff's

}  // namespace skiff::localcluster
