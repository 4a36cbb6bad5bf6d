// Fake kubelets for `skiff fork`, which report pods as running without running them.
#pragma once

#include "skiff/api/controller/controller.hpp"

namespace skiff::backup {

// Marks bound pods Running and Ready, and removes terminating pods immediately. No other node
// behavior is simulated.
std::unique_ptr<controllers::Controller> make_fork_kubelets(controllers::Context context);

}  // namespace skiff::backup
