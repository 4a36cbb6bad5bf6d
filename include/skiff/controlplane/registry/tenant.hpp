// Who shares a limit, such as that on connection memory or worker threads.
#pragma once

#include <string>

namespace skiff::registry {

// Returns the user's name, but one name for all ServiceAccounts of a namespace: whoever can edit
// the namespace can create any number of them.
inline std::string tenant_of(const std::string& user) {
  return user.starts_with("system:serviceaccount:") ? user.substr(0, user.rfind(':')) : user;
}

}  // namespace skiff::registry
