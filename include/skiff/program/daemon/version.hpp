#pragma once

#include <string>

namespace skiff::daemon {

// The version that a server reports: "v1.36.0+skiff.0.2.0".
std::string kubernetes_version();

}  // namespace skiff::daemon
