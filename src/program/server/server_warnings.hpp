// Each server's lasting warnings, such as its repairs, are a record in the store. So `skiff status`
// shows them on every server, also while that one is down. A server need not have a Node.
#pragma once

#include <functional>

#include "skiff/program/cmdutil/cluster_status.hpp"
#include "skiff/storage/store/store.hpp"

namespace skiff::server {

// Keeps the record of the server `name` equal to the result of `current`. Runs until cancelled.
Task<void> publish_warnings(Env env, store::Store* store, std::string name,
                            std::function<Task<cmdutil::StatusWarnings>()> current);

// An empty list removes the record.
Task<Result<void>> record_warnings(store::Store* store, std::string name,
                                   cmdutil::StatusWarnings warnings);

// Adds the records of the members in `status` to its warnings, except for that of `own_name`.
void add_recorded_warnings(const store::Store& store, const std::string& own_name,
                           cmdutil::ClusterStatus& status);

// Appends those of `more` that `warnings` lacks.
void merge_warnings(cmdutil::StatusWarnings& warnings, const cmdutil::StatusWarnings& more);

}  // namespace skiff::server
