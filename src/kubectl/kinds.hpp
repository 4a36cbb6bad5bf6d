// Resolves resource names on the command line to kinds.
#pragma once

#include "session.hpp"

namespace skiff::kubectl {

// What one word names: "pods", "deploy/web". As find_names() does.
Task<Result<std::vector<Named>>> find_name(Session* session, std::string word);

}  // namespace skiff::kubectl
