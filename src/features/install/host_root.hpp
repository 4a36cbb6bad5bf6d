// `skiff install --host-root`: a pod upgrades the node that it runs on. All functions block.
#pragma once

#include <string>
#include <vector>

#include "skiff/lib/base/result.hpp"

namespace skiff::install {

// Makes `root`, where the pod has mounted the host's files, this process' root, and clears its
// environment. Fails unless `skiff install` has set up a systemd service there. Call before any
// thread starts.
Result<void> enter_host(const std::string& root);

// Runs this binary's `install` with `args` and `--host-root /` as skiff-upgrade-PID.service, and
// waits for it. It writes to this process' output, and continues if the pod is killed, which would
// otherwise leave the node's service stopped. Call after enter_host().
Result<void> install_in_transient_unit(std::vector<std::string> args);

// Whether the installed binary has the content of this process' own.
bool is_own_binary_installed();

}  // namespace skiff::install
