// Pod annotations that both validation and warnings use.
#pragma once

#include <string_view>

namespace skiff::api::pod_annotations {

inline constexpr std::string_view kMirror = "kubernetes.io/config.mirror";
inline constexpr std::string_view kDeletionCost = "controller.kubernetes.io/pod-deletion-cost";
inline constexpr std::string_view kSeccomp = "seccomp.security.alpha.kubernetes.io/pod";
// A container's name follows these.
inline constexpr std::string_view kContainerSeccomp =
    "container.seccomp.security.alpha.kubernetes.io/";
inline constexpr std::string_view kContainerAppArmor =
    "container.apparmor.security.beta.kubernetes.io/";

}  // namespace skiff::api::pod_annotations
