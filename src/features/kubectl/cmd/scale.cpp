// kubectl scale.

#include "skiff/api/editors/autoscaling.hpp"
#include "verbs.hpp"
#include "waiter.hpp"
#include "write.hpp"

namespace skiff::kubectl {
namespace {

using api::Value;
using api::autoscalingv1::Scale;

Result<WriteRequest> plan_scale(const Request& r, const api::Object& current) {
  const std::int64_t expected = r.options.current_replicas;
  Value next = expected < 0 ? Value() : current.root();
  const std::int64_t actual = Scale(next).spec().replicas();
  api::edit<Scale>(next).spec().set_replicas(*r.replicas);
  if (expected < 0) return patch_with(api::PatchType::merge, std::move(next));
  if (expected != actual) {
    return bad_request(fmt::format("Expected replicas to be {}, was {}", expected, actual));
  }
  return update_to(std::move(next));  // its resourceVersion makes the check and the change atomic
}

Task<Result<void>> scale_one(Session* s, Target target) {
  const Request& r = s->request;
  target.ref.subresource = "scale";
  if (r.options.current_replicas >= 0) {
    SKIFF_CO_TRY(target.object, co_await s->client.get(target.ref));
  }
  const auto plan = [&](const api::Object& current) { return plan_scale(r, current); };
  SKIFF_CO_CHECK(co_await send_planned(s, target, plan));
  if (r.timeout == 0s || r.dry_run != DryRun::none) co_return Result<void>();
  const auto is_scaled = [&](const api::ObjectPtr& object) -> Result<bool> {
    if (!object) return bad_request("object has been deleted");
    const Scale scale(object->root());
    // Once someone else has scaled it, this size will not be reached.
    return scale.spec().replicas() != *r.replicas || scale.status().replicas() == *r.replicas;
  };
  SKIFF_CO_CHECK(co_await wait_until(s, target.ref, s->deadline(), is_scaled));
  co_return Result<void>();
}

}  // namespace

Task<Result<int>> run_scale(Session* s) {
  const Request& r = s->request;
  if (!r.replicas) {
    co_return bad_request(
        "The --replicas=COUNT flag is required, and COUNT must be greater than or equal to 0");
  }
  SKIFF_CO_TRY(const auto targets, co_await find_targets(s, r.arguments));
  if (targets.empty() && !s->failed) co_return bad_request("no objects passed to scale");
  for (const Target& target : targets) {
    if (r.dry_run != DryRun::client) SKIFF_CO_CHECK(co_await scale_one(s, target));
    // The built-in kinds that can be scaled have this field where a Scale has it.
    Value shown = target.object->root();
    if (Scale(shown).spec().json().has("replicas"))
      api::edit<Scale>(shown).spec().set_replicas(*r.replicas);
    print_result(*s, shown, "scaled");
  }
  co_return 0;
}

}  // namespace skiff::kubectl
