// Kinds by their names.
#pragma once

#include "session.hpp"

namespace skiff::kubectl {

// What one word names: "pods", "deploy/web". As find_names() does.
Task<Result<std::vector<Named>>> find_name(Session* session, std::string word);

}  // namespace skiff::kubectl
