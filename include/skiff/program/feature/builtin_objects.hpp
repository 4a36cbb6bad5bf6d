// Cleans up the objects that a built-in add-on wrote before it was disabled. `client` has full
// permissions and outlives the task.
#pragma once

#include <functional>

#include "skiff/api/client/client.hpp"
#include "skiff/lib/base/env.hpp"

namespace skiff {

using ObjectPredicate = std::function<bool(const api::Object&)>;

// Deletes the object if it exists and `is_builtin` is true for it.
Task<Result<void>> remove_builtin_object(client::Client* client, client::Ref ref,
                                         ObjectPredicate is_builtin);

// Clears the addresses and the finalizer that a built-in controller gave to Services or Ingresses.
Task<Result<void>> clear_load_balancer_addresses(client::Client* client, client::Ref resource);

// Repeats `sync` with a back-off until it succeeds, and logs its errors.
Task<void> retry_builtin_sync(Env env, std::function<Task<Result<void>>()> sync);

}  // namespace skiff
