// Resolves type names on the command line to resources.
#pragma once

#include "skiff/features/kubectl/session.hpp"

namespace skiff::kubectl {

// Like find_names(), for one argument such as "pods" or "deploy/web".
Task<Result<std::vector<NamedResource>>> find_name(Session* session, std::string argument);

}  // namespace skiff::kubectl
