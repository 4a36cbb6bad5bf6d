// Fake kubelets for `skiff fork`, which report pods as running without running them.
#pragma once

#include "skiff/api/client/client.hpp"

namespace skiff::backup {

// Until cancelled, marks bound pods Running and Ready and removes terminating pods immediately. No
// other node behavior is simulated. `client` must outlive this.
// `group` is the one that runs this task.
Task<void> simulate_kubelets(Env env, client::Client* client, TaskGroup* group);

}  // namespace skiff::backup
