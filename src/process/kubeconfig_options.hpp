// The flags of `skiff agent --kubeconfig`.
#pragma once

#include "skiff/cli/flags.hpp"
#include "skiff/process/options.hpp"

namespace skiff::process {

void add_kubeconfig_flags(cli::Flags& flags, ServerOptions& options);

// With --kubeconfig, turns off the components that are left to the cluster, and refuses their
// flags. Without it, refuses the flags that need it.
Result<void> apply_kubeconfig_flags(const cli::Flags& flags, ServerOptions& options);

}  // namespace skiff::process
