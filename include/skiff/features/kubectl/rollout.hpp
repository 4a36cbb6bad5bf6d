// The writes of `kubectl rollout`, also for other features. Planning one changes nothing.
#pragma once

#include "skiff/api/client/client.hpp"
#include "skiff/api/options.hpp"
#include "skiff/api/schema.hpp"

namespace skiff::kubectl {

// Fails unless objects of the resource have rollouts, and support `subcommand`.
Result<void> check_rollout_subcommand(const api::Resource& resource, std::string_view subcommand);

// The patch for the subcommand restart, pause or resume.
Result<api::WriteRequest> plan_rollout_patch(const api::Resource& resource,
                                             const api::Object& workload,
                                             const std::string& subcommand, WallTime now);

struct Rollback {
  std::int64_t revision = 0;
  api::Value pod_template;                 // of that revision
  std::optional<api::WriteRequest> patch;  // none if the workload has that template already
};
// What `rollout undo` does. `to_revision` 0: the previous revision.
Task<Result<Rollback>> plan_rollback(client::Client* client, api::ObjectPtr workload,
                                     std::int64_t to_revision);

}  // namespace skiff::kubectl
