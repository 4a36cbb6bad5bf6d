// A kubeconfig that pods can change, as that on a local cluster's node.
#pragma once

#include <string>

#include "skiff/api/value.hpp"
#include "skiff/lib/base/result.hpp"

namespace skiff::cmdutil {

// Fails with invalid unless its clusters and users have only the fields that a server writes.
// Others could make a client run a program, or send the content of a file. Errors name `path`.
Result<void> check_untrusted_kubeconfig(const api::Value& config, const std::string& path);

}  // namespace skiff::cmdutil
