// The rules that features add to authorization. They run on the event loop, and must not block.
#pragma once

#include <functional>
#include <string>

namespace skiff::apiserver {

// Whether every node may read this Secret, although none of its pods refers to it.
using NodeSecretRule = std::function<bool(const std::string& ns, const std::string& name)>;

}  // namespace skiff::apiserver
