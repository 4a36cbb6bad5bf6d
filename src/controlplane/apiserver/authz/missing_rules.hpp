// The part of a refused escalation's message that tells the user which permissions it lacks.
#pragma once

#include <span>
#include <string>
#include <vector>

#include "authz/rbac.hpp"

namespace skiff::apiserver {

// One line for each permission of `granted` that `owned` lacks, in kube-apiserver's format and
// order. The work and the text are bounded: if the list is incomplete, its last line says so.
std::string describe_missing_rules(std::span<const PolicyRule> granted,
                                   const std::vector<const PolicyRule*>& owned);

// As Go prints a list of strings with %q: ["a" "b"].
std::string quoted_list(std::span<const std::string> words);

}  // namespace skiff::apiserver
