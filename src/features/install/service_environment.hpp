// The environment file of the installed service, which does not inherit the user's variables.
#pragma once

#include <string>

#include "skiff/lib/base/result.hpp"

namespace skiff::install {

// Saves this process's variables for proxies, trusted CAs and plain HTTP in `path`, with mode 0600,
// so that both systemd and sh can read them. Other lines of the file stay. The proxy variables
// belong together: setting one proxy replaces them all.
Result<void> save_service_environment(const std::string& path);

}  // namespace skiff::install
