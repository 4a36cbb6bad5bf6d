// Limits concurrent requests (upstream: WithPriorityAndFairness).
#pragma once

#include "request/context.hpp"

namespace skiff::apiserver {

// Waits for a seat at the priority level of c->flow_schema, which must be set. Fails with
// too_many_requests. Destroying the seat releases it.
Task<Result<FlowControl::Seat>> acquire_seat(FlowControl* flow_control, Context* c);

}  // namespace skiff::apiserver
