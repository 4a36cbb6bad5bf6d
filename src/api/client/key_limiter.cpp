#include "key_limiter.hpp"

#include <bit>

#include "skiff/lib/base/fnv.hpp"

namespace skiff::client {
namespace {

constexpr Duration kRepeatCost = 1s;
constexpr Duration kRepeatBurst = 50 * kRepeatCost;
constexpr Duration kWriteCost = 50ms;
constexpr Duration kReadCost = 5ms;
constexpr Duration kTotalBurst = 10'000 * kWriteCost;
constexpr Duration kMaxImmediateRequeuePeriod = 1s;
constexpr Duration kReportPeriod = 1min;
constexpr std::size_t kMaxFingerprints = 16;
constexpr std::size_t kMaxLimiterEntries = 256;

bool changes_on_rewrite(std::string_view field, bool in_metadata) {
  if (field.ends_with("Time") || field.ends_with("Timestamp")) return true;
  return in_metadata && (field == "resourceVersion" || field == "generation" || field == "uid" ||
                         field == "managedFields");
}

// Unlike FNV, std::hash reads a word at a time.
std::uint64_t combine(std::uint64_t hash, std::uint64_t next) {
  return (std::rotl(hash, 29) ^ next) * 0x9E3779B97F4A7C15ULL;
}
std::uint64_t combine(std::uint64_t hash, std::string_view text) {
  return text.empty() ? hash : combine(hash, std::hash<std::string_view>()(text));
}

std::uint64_t hash_value(const api::Value& value, bool is_metadata, std::uint64_t hash) {
  const std::uint64_t scalar =
      value.size() + (value.as_bool() ? 1 : 0) + std::bit_cast<std::uint64_t>(value.as_double());
  hash = combine(combine(hash, scalar), value.as_string());
  for (const api::Value& item : value.items()) hash = hash_value(item, false, hash);
  for (const api::Member& member : value.members()) {
    const std::string_view name = member.name;
    if (changes_on_rewrite(name, is_metadata)) continue;
    hash = hash_value(member.value, name == "metadata", combine(hash, name));
  }
  return hash;
}

}  // namespace

std::uint64_t write_fingerprint(std::string_view resource, const api::Object& target,
                                const api::Value& content) {
  const std::uint64_t identity = fnv1a_64(target.name(), fnv1a_64(target.ns(), fnv1a_64(resource)));
  const std::uint64_t hash = hash_value(content, false, identity);
  return (identity << 32U) | static_cast<std::uint32_t>(hash ^ (hash >> 32U));
}

KeyLimiter::Decision KeyLimiter::record(const api::NamespacedName& key, const Reconcile& reconcile,
                                        TimePoint now) {
  if (entries_.size() >= kMaxLimiterEntries) evict(now);
  Entry& e = entries_[key];
  e.total_refilled = std::max(e.total_refilled, now) + (reconcile.wrote ? kWriteCost : kReadCost);
  if (const std::optional<std::uint64_t> fingerprint = reconcile.fingerprint) {
    const auto same_target = [&](std::uint64_t other) {
      return other >> 32U == *fingerprint >> 32U;
    };
    const auto previous = std::find_if(e.fingerprints.rbegin(), e.fingerprints.rend(), same_target);
    const bool repeated = previous != e.fingerprints.rend() && *previous == *fingerprint;
    const bool is_new = std::erase(e.fingerprints, *fingerprint) == 0;
    if (repeated) e.repeats_refilled = std::max(e.repeats_refilled, now) + kRepeatCost;
    if (is_new) e.repeats_refilled = now;
    if (e.fingerprints.size() == kMaxFingerprints) e.fingerprints.erase(e.fingerprints.begin());
    e.fingerprints.push_back(*fingerprint);
  }
  if (!reconcile.immediate_requeue) {
    e.immediate_since.reset();
  } else if (!e.immediate_since) {
    e.immediate_since = now;
  }

  Decision decision;
  decision.delay_requeue =
      e.immediate_since && now - *e.immediate_since >= kMaxImmediateRequeuePeriod;
  if (e.reported && now - *e.reported < kReportPeriod) return decision;
  if (e.repeats_refilled - now > kRepeatBurst) {
    decision.cause = "the same change is written repeatedly; another client may be reverting it";
  } else if (e.total_refilled - now > kTotalBurst) {
    decision.cause = "it is reconciled continuously without converging";
  } else if (decision.delay_requeue) {
    decision.cause = "its requeue time does not advance";
  }
  if (decision.cause != nullptr) e.reported = now;
  return decision;
}

Duration KeyLimiter::delay(const api::NamespacedName& key, TimePoint now) const {
  const auto it = entries_.find(key);
  if (it == entries_.end()) return {};
  return std::max({Duration::zero(), it->second.total_refilled - now - kTotalBurst,
                   it->second.repeats_refilled - now - kRepeatBurst});
}

void KeyLimiter::evict(TimePoint now) {
  std::erase_if(entries_, [now](const auto& entry) {
    const Entry& e = entry.second;
    return e.total_refilled < now + 5 * kWriteCost && e.repeats_refilled < now + kRepeatCost;
  });
  if (entries_.size() > kMaxLimiterEntries * 3 / 4) entries_.clear();
}

}  // namespace skiff::client
