#include "skiff/lib/base/accounts.hpp"

#include <algorithm>
#include <set>

#include "skiff/lib/base/metrics.hpp"

namespace skiff {
namespace {

struct AllAccounts {
  ThreadMutex mutex;  // also guards what each resource holds
  std::set<const AccountedResource*> resources SKIFF_GUARDED_BY(mutex);
};

AllAccounts& all_accounts() {
  static AllAccounts* const accounts = new AllAccounts;  // threads may outlive static objects
  return *accounts;
}

}  // namespace

Holdings fair_losses(const Holdings& held, std::uint64_t amount, const Holdings& exempt) {
  const auto loss_at = [&](std::uint64_t level, const Holdings::value_type& holder) {
    if (const auto kept = exempt.find(holder.first); kept != exempt.end())
      level = std::max(level, kept->second);
    return holder.second - std::min(holder.second, level);
  };
  // Finds the highest level that frees enough.
  std::uint64_t low = 0, high = 0;
  for (const auto& holder : held) high = std::max(high, holder.second);
  while (low < high) {
    const std::uint64_t level = high - (high - low) / 2;
    std::uint64_t freed = 0;
    for (const auto& holder : held) freed += loss_at(level, holder);
    if (freed >= amount) {
      low = level;
    } else {
      high = level - 1;
    }
  }
  Holdings losses;
  for (const auto& holder : held) {
    if (const std::uint64_t loss = loss_at(low, holder); loss > 0) losses[holder.first] = loss;
  }
  return losses;
}

bool is_within_fair_share(const Holdings& held, std::string_view ns, std::uint64_t capacity) {
  const auto own = held.find(ns);
  if (own == held.end()) return true;
  std::uint64_t total = 0;
  for (const auto& holder : held) total += std::min(holder.second, own->second);
  return total <= capacity;
}

AccountedResource::AccountedResource(std::string name) : name_(std::move(name)) {
  AllAccounts& all = all_accounts();
  const ThreadLock lock(all.mutex);
  all.resources.insert(this);
}

AccountedResource::~AccountedResource() {
  AllAccounts& all = all_accounts();
  const ThreadLock lock(all.mutex);
  all.resources.erase(this);
}

void AccountedResource::set(std::string_view ns, std::uint64_t amount) {
  const ThreadLock lock(all_accounts().mutex);
  const auto holder = held_.find(ns);
  if (holder == held_.end()) {
    if (amount > 0) held_.emplace(ns, amount);
  } else if (amount > 0) {
    holder->second = amount;
  } else {
    held_.erase(holder);
  }
}

void AccountedResource::replace(Holdings held) {
  const ThreadLock lock(all_accounts().mutex);
  held_.swap(held);
}

std::string render_accounts() {
  metrics::Registry gauges;
  AllAccounts& all = all_accounts();
  const ThreadLock lock(all.mutex);
  for (const AccountedResource* resource : all.resources) {
    for (const auto& [ns, amount] : resource->held_) {
      gauges
          .gauge("skiff_namespace_usage", "What a namespace holds of a resource that all share.",
                 {"namespace", "resource"}, {ns, resource->name_})
          .add(static_cast<double>(amount));
    }
  }
  return gauges.render();
}

}  // namespace skiff
