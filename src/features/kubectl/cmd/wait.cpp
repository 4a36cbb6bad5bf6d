// kubectl wait: waits for conditions, for creation or for deletion.

#include "skiff/api/views/common.hpp"
#include "skiff/lib/base/text.hpp"
#include "verbs.hpp"
#include "waiter.hpp"
#include "write.hpp"

namespace skiff::kubectl {
namespace {

using api::ObjectPtr;
using api::Value;

Result<bool> path_matches(const WaitCondition& c, const Value& object) {
  const std::vector<const Value*> found = c.path.find(object);
  if (found.size() > 1) return bad_request("the JSONPath has several matches");
  if (found.empty() || !c.value) return !found.empty();
  const Value& value = *found[0];
  if (value.is_object() || value.is_array()) {
    return bad_request("the JSONPath matches a map or a list, which cannot be compared");
  }
  const std::string text = value.is_string() ? value.as_string() : api::to_json(value);
  return trim(text) == trim(*c.value);
}

Result<bool> is_met(const WaitCondition& c, const Value& object) {
  if (c.type == WaitCondition::Type::path) return path_matches(c, object);
  if (c.type != WaitCondition::Type::condition) return c.type == WaitCondition::Type::created;
  const api::commonv1::Object view(object);
  for (const auto condition : view.status().conditions()) {
    if (!iequals(condition.type(), c.name)) continue;
    // The view does not tell an absent field from 0, which a custom resource may have.
    Value observed = condition.json()["observedGeneration"];
    if (!observed.is_int()) observed = view.status().json()["observedGeneration"];
    if (observed.is_int() && observed.as_int() < view.generation()) return false;
    return iequals(condition.status(), *c.value);
  }
  return false;
}

bool waits_for(const Request& r, WaitCondition::Type type) {
  return std::ranges::count(r.options.conditions, type, &WaitCondition::type) != 0;
}

// Returns the object's last state.
Task<Result<ObjectPtr>> wait_for_condition(Session* s, Target target, WaitCondition condition,
                                           TimePoint deadline) {
  if (s->request.timeout == Duration::zero()) {
    SKIFF_CO_TRY(const bool met, is_met(condition, target.object->root()));
    if (met) co_return target.object;
    co_return bad_request("condition not met for " + target.ref.resource + "/" + target.ref.name);
  }
  if (condition.type == WaitCondition::Type::deleted) {
    SKIFF_CO_CHECK(co_await wait_for_deletion(s, target.ref, target.object->uid(), deadline));
    co_return target.object;
  }
  // An object that is deleted meanwhile may come back, as the pods of a StatefulSet do.
  const auto check = [&](const ObjectPtr& object) -> Result<bool> {
    return object ? is_met(condition, object->root()) : false;
  };
  co_return co_await wait_until(s, target.ref, deadline, check);
}

Task<Result<void>> wait_for_one(Session* s, Target target, TimePoint deadline) {
  Result<ObjectPtr> object = co_await s->client.get(target.ref);
  if (!object && object.error().code == Code::not_found) {
    if (waits_for(s->request, WaitCondition::Type::created)) {
      const auto exists = [](const ObjectPtr& found) { return found != nullptr; };
      object = co_await wait_until(s, target.ref, deadline, exists);
    } else if (waits_for(s->request, WaitCondition::Type::deleted)) {
      if (target.object) print_result(*s, target.object->root(), "condition met");
      co_return Result<void>();
    }
  }
  SKIFF_CO_TRY(target.object, object);
  for (const WaitCondition& condition : s->request.options.conditions) {
    SKIFF_CO_TRY(target.object, co_await wait_for_condition(s, target, condition, deadline));
    print_result(*s, target.object->root(), "condition met");
  }
  co_return Result<void>();
}

}  // namespace

Task<Result<int>> run_wait(Session* s) {
  const Request& r = s->request;
  if (r.options.conditions.empty()) co_return bad_request("--for must be specified");
  const TimePoint deadline = r.timeout == Duration::zero() ? s->env.clock->now() : s->deadline();
  SKIFF_CO_TRY(auto targets, co_await name_targets(s, r.arguments));
  // Until a selector has a match, there is no object to wait for.
  while (targets.empty() && !s->failed && waits_for(r, WaitCondition::Type::created)) {
    if (s->env.clock->now() >= deadline)
      co_return bad_request("timed out waiting for the condition");
    co_await s->env.clock->sleep_for(kPollInterval);
    SKIFF_CO_TRY(targets, co_await name_targets(s, r.arguments));
  }
  if (targets.empty() && !s->failed && !waits_for(r, WaitCondition::Type::deleted)) {
    co_return bad_request("no matching resources found");
  }
  for (const Target& target : targets) s->check(co_await wait_for_one(s, target, deadline));
  co_return 0;
}

}  // namespace skiff::kubectl
