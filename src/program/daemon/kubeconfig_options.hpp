// The flags of `skiff agent --kubeconfig`.
#pragma once

#include "skiff/program/cmdutil/flags.hpp"
#include "skiff/program/daemon/options.hpp"

namespace skiff::daemon {

void add_kubeconfig_flags(cmdutil::Flags& flags, ServerOptions& options);

// With --kubeconfig, turns off the components that are left to the cluster, and refuses their
// flags. Without it, refuses the flags that need it.
Result<void> apply_kubeconfig_flags(const cmdutil::Flags& flags, ServerOptions& options);

}  // namespace skiff::daemon
