// kubectl wait: waits for a condition or for deletion.

#include "output.hpp"
#include "skiff/api/views/common.hpp"
#include "skiff/lib/base/print.hpp"
#include "skiff/lib/base/text.hpp"
#include "verbs.hpp"

namespace skiff::kubectl {
namespace {

using api::Value;

bool is_met(const WaitCondition& c, const Value& object) {
  if (c.type == WaitCondition::Type::created) return true;
  if (c.type == WaitCondition::Type::path) {
    const auto text = execute_jsonpath(c.name, object);
    return text && (c.value ? *text == *c.value : !text->empty());
  }
  const api::commonv1::Object view(object);
  for (const auto condition : view.status().conditions()) {
    if (!iequals(condition.type(), c.name)) continue;
    // The view does not tell an absent field from 0, which a custom resource may have.
    const Value& observed = condition.json()["observedGeneration"];
    if (observed.is_int() && observed.as_int() < view.generation()) return false;
    return iequals(condition.status(), *c.value);
  }
  return false;
}

Task<Result<void>> wait_for_one(Session* s, const api::Resource* r, client::Ref ref,
                                WaitCondition condition, TimePoint deadline) {
  const std::string object_name = std::string(r->plural) + "/" + ref.name;
  const bool check_once = s->env.clock->now() >= deadline;
  for (bool first = true;; first = false) {
    const auto current = co_await s->client.get(ref);
    const bool missing = !current && current.error().code == Code::not_found;
    if (!current && !missing) co_return current.error();
    const bool met = condition.type == WaitCondition::Type::deleted
                         ? missing
                         : current && is_met(condition, (*current)->root());
    if (met && missing && first) co_return Result<void>();  // already deleted
    if (met) break;
    if (missing && condition.type != WaitCondition::Type::created) co_return current.error();
    if (s->env.clock->now() >= deadline) {
      co_return bad_request(check_once ? "condition not met for " + object_name
                                       : "timed out waiting for the condition on " + object_name);
    }
    co_await s->env.clock->sleep_for(50ms);
  }
  print_out("{} condition met\n", display_name(*r, ref.name));
  co_return Result<void>();
}

}  // namespace

Task<Result<int>> run_wait(Session* s) {
  if (!s->request.options.condition) co_return bad_request("--for must be specified");
  const WaitCondition& condition = *s->request.options.condition;
  const Duration timeout = s->request.timeout;
  const TimePoint deadline =
      timeout >= Duration(0) ? s->env.clock->now() + timeout : TimePoint::max();
  SKIFF_CO_TRY(const auto targets, co_await name_targets(s, s->request.arguments));
  if (targets.empty() && condition.type != WaitCondition::Type::deleted) {
    co_return bad_request("no matching resources found");
  }
  for (const auto& [resource, ref, object] : targets) {
    const auto result = co_await wait_for_one(s, resource, ref, condition, deadline);
    if (!result) s->report_error(result.error());
  }
  co_return 0;
}

}  // namespace skiff::kubectl
