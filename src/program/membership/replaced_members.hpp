// Finds members at whose address another cluster answers. A first server that has lost its data
// directory creates a new cluster, and cannot know that by itself.
#pragma once

#include <string>
#include <vector>

#include "skiff/lib/base/env.hpp"
#include "skiff/storage/raft/raft.hpp"

namespace skiff::membership {

// Asks the members that are out of contact for their cluster, and keeps in `addresses` those that
// name another than `cluster`, a permanent ID. The request tells them of the conflict too. The two
// sides share no CA, so neither can verify the other. Runs until cancelled.
Task<void> find_replaced_members(Env env, raft::RaftLog* log, std::string cluster,
                                 std::vector<std::string>* addresses);

}  // namespace skiff::membership
