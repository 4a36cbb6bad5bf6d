#include "skiff/program/daemon/version.hpp"

#include "skiff/api/version.hpp"

namespace skiff::daemon {

std::string kubernetes_version() { return api::git_version() + "." SKIFF_VERSION; }

}  // namespace skiff::daemon
