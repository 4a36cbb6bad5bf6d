// The Kubernetes release that skiff implements.
#pragma once

#include <string>

namespace skiff::api {

inline constexpr char kKubernetesVersion[] = "1.36";  // MAJOR.MINOR

// "vMAJOR.MINOR.0+skiff": the semantic version that clients parse.
inline std::string git_version() { return std::string("v") + kKubernetesVersion + ".0+skiff"; }

}  // namespace skiff::api
