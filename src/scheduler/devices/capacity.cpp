#include "devices/capacity.hpp"

#include <algorithm>

namespace skiff::scheduler {
namespace {

using api::Quantity;
using api::Value;

// The next of min, min + step, min + 2 step...
Quantity round_up_to_step(const Quantity& request, const Value& range) {
  const Quantity minimum = quantity_of(range["min"]);
  if (request < minimum) return minimum;
  const std::int64_t step = quantity_of(range["step"]).value();
  if (step <= 0) return request;
  const std::int64_t beyond = request.value() - minimum.value();
  const std::int64_t steps = beyond / step + (beyond % step != 0 ? 1 : 0);
  std::int64_t out = 0;
  if (__builtin_mul_overflow(steps, step, &out) ||
      __builtin_add_overflow(out, minimum.value(), &out)) {
    return request;
  }
  return Quantity::of(out, Quantity::Format::binary_si);
}

Quantity rounded(const Quantity& request, const Value& policy) {
  if (policy["validRange"]["min"].is_string())
    return round_up_to_step(request, policy["validRange"]);
  for (const Value& valid : policy["validValues"].items()) {  // in ascending order
    if (request <= quantity_of(valid)) return quantity_of(valid);
  }
  return request;
}

bool allowed(const Quantity& amount, const Value& policy) {
  if (policy["default"].is_string() && amount == quantity_of(policy["default"])) return true;
  const Value& range = policy["validRange"];
  if (range.is_object()) {
    if (range["max"].is_string() && amount > quantity_of(range["max"])) return false;
    const std::int64_t step = quantity_of(range["step"]).value();
    return step <= 0 || (amount.value() - quantity_of(range["min"]).value()) % step == 0;
  }
  const auto valid = policy["validValues"].items();
  return valid.empty() ||
         std::ranges::any_of(valid, [&](const Value& v) { return amount == quantity_of(v); });
}

}  // namespace

std::optional<Amounts> consumption(const Value& device, const Value& requested) {
  const Value& requests = requested["requests"];
  for (const api::Member& m : requests.members()) {
    if (!device["capacity"].has(m.name)) return std::nullopt;
  }
  Amounts out;
  for (const api::Member& m : device["capacity"].members()) {
    const Value& policy = m.value["requestPolicy"];
    const Value* request = requests.find(m.name);
    const Value& preset = policy["default"].is_string() ? policy["default"] : m.value["value"];
    const Quantity amount = request ? rounded(quantity_of(*request), policy) : quantity_of(preset);
    if (!allowed(amount, policy)) return std::nullopt;
    out.emplace(m.name, amount);
  }
  return out;
}

bool has_capacity(const Value& device, const Amounts& taken, const Amounts& more) {
  return std::ranges::all_of(more, [&](const auto& entry) {
    const auto before = taken.find(entry.first);
    const Quantity sum = before == taken.end() ? entry.second : before->second + entry.second;
    return sum <= quantity_of(device["capacity"][entry.first]["value"]);
  });
}

}  // namespace skiff::scheduler
