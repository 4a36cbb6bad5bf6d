// The last step of a write: what follows its commit, and the result for the caller.
#pragma once

#include "write/plan.hpp"

namespace skiff::registry {

// Does what the plan and the kind's strategy want after the commit of `item`, which may take
// further writes, and returns the result of the request.
Task<Result<Written>> complete(Core* core, const Target* target, const Plan* plan,
                               const WriteContext& context, ItemPtr item);

// Whether complete() has failed for a change after which the request is evaluated again.
bool was_overtaken(const Plan& plan, const Error& error);

// `item` is the committed one, or null for a dry run or a no-op write.
Task<Result<Written>> write_result(Core* core, const Target* target, const Plan* plan,
                                   ItemPtr item);

}  // namespace skiff::registry
