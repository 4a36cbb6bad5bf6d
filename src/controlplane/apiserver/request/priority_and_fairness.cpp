#include "request/priority_and_fairness.hpp"

namespace skiff::apiserver {

Task<Result<FlowControl::Seat>> acquire_seat(FlowControl* flow_control, Context* c) {
  const bool list = c->info.verb == "list" || c->info.verb == "watch";
  const int seats = list ? flow_control->seats_of_list(*c->flow_schema, c->info.resource) : 1;
  FlowControl::Seat seat = flow_control->try_enter(c->flow_schema, seats);
  if (seat) co_return seat;
  const std::uint64_t flow = c->flow_schema->rules.flow_of(*c->user, c->info);
  co_return co_await flow_control->enter(c->flow_schema, flow, seats);
}

}  // namespace skiff::apiserver
