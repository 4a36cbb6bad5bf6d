// The write pipeline: catch up if necessary, lock, plan, commit, and retry. See Registry.
#pragma once

#include "write/plan.hpp"

namespace skiff::registry {

Task<Result<Written>> write_one(Core* core, Write write, WriteContext context);
Task<std::vector<Result<Written>>> write_many(Core* core, std::vector<Write> writes,
                                              WriteContext context);
Task<Result<Listing>> remove_matching(Core* core, Target target, ListOptions list_options,
                                      DeleteOptions options, WriteContext context);

}  // namespace skiff::registry
