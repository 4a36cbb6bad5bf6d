#include "write/quota_reservation.hpp"

#include "skiff/lib/base/backoff.hpp"
#include "write/allocations.hpp"

namespace skiff::registry {
namespace {

// How long a write waits for earlier reservations before it deletes them.
constexpr Duration kReservationWait = 5s;

void add_charges(QuotaCharges& to, const QuotaCharges& more) {
  for (const auto& [quota, amounts] : more) api::add(to[quota], amounts);
}

// Every write of a burst sums all earlier ones. Most are equal, so each value is parsed once.
Result<QuotaCharges> total_charges(const std::vector<ItemPtr>& reservations) {
  std::map<std::string_view, QuotaCharges> parsed;
  QuotaCharges total;
  for (const ItemPtr& item : reservations) {
    QuotaCharges& charges = parsed[item->value];
    if (charges.empty()) {
      SKIFF_TRY(const Value value, api::parse_json(item->value));
      for (const api::Member& quota : value.members()) {
        charges[std::string(quota.name)] = api::amounts_of(quota.value);
      }
    }
    add_charges(total, charges);
  }
  return total;
}

}  // namespace

QuotaReservation::QuotaReservation(Core& core, const std::string& ns)
    : core_(core),
      prefix_(std::string(kQuotaReservations) + ns + '/'),
      key_(prefix_ + core.env.random->uuid()) {}

void QuotaReservation::add(const QuotaCharges& charges) { add_charges(total_, charges); }

Task<Result<void>> QuotaReservation::store(store::Author author) {
  Value value = Value::object();
  for (const auto& [quota, amounts] : total_) value.set(quota, api::to_value(amounts));
  std::vector<store::Op> ops(1);
  ops[0].key = key_;
  ops[0].value = api::to_json(value);
  ops[0].expect = 0;
  ops[0].is_volatile = true;  // a crash also ends the writes that it was made for
  ops[0].author = std::move(author);
  const auto results = co_await core_.store.commit(std::move(ops));
  if (!results[0]) co_return annotate(results[0].error(), "failed to reserve quota");
  revision_ = (*results[0])->modified;
  co_return Result<void>();
}

std::vector<ItemPtr> QuotaReservation::earlier() const {
  std::vector<ItemPtr> items = core_.store.range(store::Range::prefix(prefix_)).value().items;
  std::erase_if(items, [&](const ItemPtr& item) { return item->modified >= revision_; });
  return items;
}

Task<Result<store::Guard>> QuotaReservation::confirm(const QuotaRequest* request,
                                                     const QuotaCharges* charges) {
  const TimePoint deadline = core_.env.clock->now() + kReservationWait;
  for (Backoff backoff(2ms, 50ms);;) {
    SKIFF_CO_CHECK(core_.quotas.recheck(core_, *request, confirmed_));
    // A reservation whose objects are committed counts twice until it is released, which can only
    // make this write wait.
    const std::vector<ItemPtr> others = earlier();
    SKIFF_CO_TRY(QuotaCharges in_flight, total_charges(others));
    add_charges(in_flight, confirmed_);
    if (others.empty() || core_.quotas.recheck(core_, *request, in_flight)) break;
    if (core_.env.clock->now() >= deadline) SKIFF_CO_CHECK(co_await erase_items(&core_, others));
    // Many writes may be waiting for a slow disk, and each would get the same sum again.
    const Revision checked = core_.store.revision();
    while (core_.store.revision() == checked && core_.env.clock->now() < deadline) {
      co_await core_.env.clock->sleep_for(backoff.next());
    }
  }
  add_charges(confirmed_, *charges);
  co_return store::Guard{store::Range::key(key_), revision_};
}

Task<void> QuotaReservation::release(store::Author author) {
  std::vector<store::Op> ops(1);
  ops[0].type = store::Op::Type::erase;
  ops[0].is_volatile = true;
  ops[0].key = key_;
  ops[0].author = std::move(author);
  // If this fails, the next write that needs the quota deletes the key, or the repair loop does.
  co_await core_.store.commit(std::move(ops));
}

}  // namespace skiff::registry
