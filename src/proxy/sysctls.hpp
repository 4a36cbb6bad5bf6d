// The kernel settings that the Service proxy needs.
#pragma once

#include <string>
#include <vector>

namespace skiff::proxy {

// Sets the proxy's sysctls and returns the names of those that changed. `localnet` requires the
// IPv4 table, which guards 127.0.0.0/8.
std::vector<std::string> apply_sysctls(bool localnet, bool log_errors);

}  // namespace skiff::proxy
