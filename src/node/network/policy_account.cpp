// Shares the memory for the NetworkPolicy rules of local pods among namespaces.
#include <fmt/format.h>

#include "policy_table.hpp"
#include "skiff/lib/base/activity.hpp"
#include "skiff/lib/base/log.hpp"

namespace skiff::network {
namespace {

// Memory of the desired state, a batch and the kernel together: for a policy's chain, for each byte
// of its rules, and for a pod's jump to it.
constexpr std::size_t kChainBytes = 2048, kCopiesOfRules = 4, kJumpBytes = 768;
constexpr std::size_t kSetReferenceBytes = 160;  // each pod lists the sets of its policies

void report_refusal(const api::NamespacedName& key, const std::string& uid) {
  constexpr std::string_view kCause =
      "a node's memory for NetworkPolicy rules is used up, and no other namespace has more of it";
  log::error("network", "failed to apply a NetworkPolicy: it allows nothing for some pods",
             {{"policy", key.to_string()}, {"error", kCause}});
  const Activity activity("report", key.ns, key.name, kPolicyResource, uid);
  activity.report("TooManyRules",
                  fmt::format("this policy and possibly others allow nothing for some pods: {}; "
                              "use fewer or smaller policies",
                              kCause));
}

}  // namespace

bool PolicyTable::can_charge(const std::string& ns, std::size_t bytes) const {
  return displaced_.contains(ns) ? bytes <= account_->available()
                                 : account_->can_acquire(ns, bytes);
}

bool PolicyTable::charge(const api::NamespacedName& key, CompiledPolicy& compiled, Entry& entry) {
  std::shared_ptr<Shares::Lease> rules = compiled.lease.lock();
  const std::size_t rule_bytes =
      rules && *rules ? 0 : kChainBytes + kCopiesOfRules * compiled.bytes;
  const std::size_t pod_bytes =
      kJumpBytes + kSetReferenceBytes * (compiled.in.sets.size() + compiled.out.sets.size());
  if (const std::size_t bytes = rule_bytes + pod_bytes; !can_charge(key.ns, bytes)) {
    const auto [least, is_first] = refused_.try_emplace(key.ns);
    least->second = std::min(least->second.value_or(bytes), bytes);
    if (is_first) report_refusal(key, compiled.uid);
    return false;
  }
  const auto acquire = [&](std::size_t bytes) {
    Shares::Lease lease = account_->acquire(key.ns, bytes);
    lease.on_revoked([this, ns = key.ns] {
      displaced_.insert(ns);
      dirty_namespaces_.insert(ns);
    });
    return lease;
  };
  if (rule_bytes > 0) compiled.lease = rules = std::make_shared<Shares::Lease>(acquire(rule_bytes));
  entry.uses.push_back({std::move(rules), acquire(pod_bytes)});
  return true;
}

void PolicyTable::retry_refused() {
  std::erase_if(refused_, [](const auto& entry) { return !entry.second; });
  for (auto& [ns, least] : refused_) {
    if (!can_charge(ns, *least) || !retried_.insert(ns).second) continue;
    least.reset();
    mark_pods_dirty(ns);
  }
}

}  // namespace skiff::network
