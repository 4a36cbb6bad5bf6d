// The first process of a pod's shared PID namespace, which keeps it alive and reaps orphans.
#pragma once

#include <sys/types.h>

#include <string>

namespace skiff::runtime::shim {

// Forks it, and waits until it is confined. `directory` is the sandbox's. `userns` is the pin of
// the user namespace that is to own the PID namespace. If it is "", the process's mount namespace
// has the PID namespace's procfs at /proc. Returns the PID or a negative errno.
pid_t start_pause(const std::string& directory, const std::string& userns);

}  // namespace skiff::runtime::shim
