#include "devices/capacity.hpp"

#include <algorithm>

namespace skiff::scheduler {
namespace {

using api::Quantity;
using api::Value;

// Rounds up to min + n * step.
Quantity round_up_to_step(const Quantity& request, resourcev1::CapacityRequestPolicyRange range) {
  const Quantity minimum = quantity_of(range.min());
  if (request < minimum) return minimum;
  const std::int64_t step = quantity_of(range.step()).value();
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

Quantity rounded(const Quantity& request, resourcev1::CapacityRequestPolicy policy) {
  if (policy.valid_range().has_min()) return round_up_to_step(request, policy.valid_range());
  for (const Value& valid : policy.valid_values()) {  // in ascending order
    if (request <= quantity_of(valid)) return quantity_of(valid);
  }
  return request;
}

bool allowed(const Quantity& amount, resourcev1::CapacityRequestPolicy policy) {
  if (policy.has_default() && amount == quantity_of(policy.default_())) return true;
  if (const auto range = policy.valid_range(); range.is_set()) {
    if (range.has_max() && amount > quantity_of(range.max())) return false;
    const std::int64_t step = quantity_of(range.step()).value();
    return step <= 0 || (amount.value() - quantity_of(range.min()).value()) % step == 0;
  }
  const auto valid = policy.valid_values();
  return valid.empty() ||
         std::ranges::any_of(valid, [&](const Value& v) { return amount == quantity_of(v); });
}

}  // namespace

std::optional<Amounts> consumption(resourcev1::Device device,
                                   resourcev1::CapacityRequirements requested) {
  const auto requests = requested.requests();
  for (const auto [name, amount] : requests) {
    if (!device.capacity().contains(name)) return std::nullopt;
  }
  Amounts out;
  for (const auto [name, capacity] : device.capacity()) {
    const resourcev1::CapacityRequestPolicy policy = capacity.request_policy();
    const Value& preset = policy.has_default() ? policy.default_() : capacity.value();
    const Quantity amount = requests.contains(name) ? rounded(quantity_of(requests[name]), policy)
                                                    : quantity_of(preset);
    if (!allowed(amount, policy)) return std::nullopt;
    out.emplace(name, amount);
  }
  return out;
}

bool has_capacity(resourcev1::Device device, const Amounts& taken, const Amounts& more) {
  return std::ranges::all_of(more, [&](const auto& entry) {
    const auto before = taken.find(entry.first);
    const Quantity sum = before == taken.end() ? entry.second : before->second + entry.second;
    return sum <= quantity_of(device.capacity()[entry.first].value());
  });
}

}  // namespace skiff::scheduler
