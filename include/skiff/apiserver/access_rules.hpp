// The rules that features add to authorization. They run on the event loop, and must not block.
#pragma once

#include <functional>
#include <string>
#include <vector>

namespace skiff::apiserver {

// Whether every node may read this Secret, although none of its pods refers to it.
using NodeSecretRule = std::function<bool(const std::string& ns, const std::string& name)>;

struct RequiredPermission {
  std::string verb;
  std::string group;  // "" for core
  std::string resource;
  std::string ns;       // "" for a cluster-scoped resource
  std::string name;     // "" for any
  std::string purpose;  // starts the message of a refusal
};

// For the kinds of an API group whose controller acts on behalf of whoever writes them. A user who
// creates or changes such an object must have all the permissions, unless the write changes only
// the status, the finalizers or the owner references.
struct DelegationRule {
  std::string group;
  std::function<std::vector<RequiredPermission>(const std::string& ns)> permissions;
};

}  // namespace skiff::apiserver
