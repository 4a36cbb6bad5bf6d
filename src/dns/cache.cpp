#include "cache.hpp"

#include <algorithm>

namespace skiff::dns {
namespace {

constexpr std::uint32_t kMaxTtl = 300,
                        kMaxNegativeTtl = 30;  // seconds; moved servers are found soon
// Larger responses are not cached. A pod chooses the names, and so the servers that answer.
constexpr std::size_t kMaxRecords = 100, kMaxRecordBytes = 4096;

std::string key_of(const QueryKey& requested) {
  std::string key = lower(requested.question.name);
  append_u16(key, requested.question.type);
  append_u16(key, requested.question.klass);
  key.push_back(
      static_cast<char>((requested.dnssec_ok ? 1 : 0) + (requested.checking_disabled ? 2 : 0)));
  return key;
}

// The last four bytes of a SOA record's data: how long a "no" holds.
std::uint32_t minimum_of(const Record& soa) {
  std::uint32_t value = 0;
  for (std::size_t i = soa.data.size() < 4 ? 0 : soa.data.size() - 4; i < soa.data.size(); ++i) {
    value = value << 8U | static_cast<unsigned char>(soa.data[i]);
  }
  return value;
}

bool is_too_large(const Message& m) {
  std::size_t count = 0, bytes = 0;
  for (const auto* records : {&m.answer, &m.authority, &m.additional}) {
    count += records->size();
    for (const Record& r : *records) bytes += r.name.size() + r.data.size();
  }
  return count > kMaxRecords || bytes > kMaxRecordBytes;
}

std::uint32_t seconds_of(const Message& m) {
  if (m.truncated || is_too_large(m)) return 0;
  const bool yes = m.rcode == Rcode::ok && !m.answer.empty();
  if (yes) {
    std::uint32_t minimum = kMaxTtl;
    for (const Record& r : m.answer) minimum = std::min(minimum, r.ttl);
    return minimum;
  }
  if (m.rcode != Rcode::ok && m.rcode != Rcode::no_such_name) return 0;
  for (const Record& r : m.authority) {
    if (r.type == type::soa) return std::min({kMaxNegativeTtl, r.ttl, minimum_of(r)});
  }
  return 0;
}

}  // namespace

std::optional<Message> Cache::find(const QueryKey& requested, TimePoint now) {
  const auto it = by_key_.find(key_of(requested));
  if (it == by_key_.end() || it->second->until <= now) return std::nullopt;
  entries_.splice(entries_.begin(), entries_, it->second);
  Message answer = it->second->answer;
  const auto age = std::chrono::duration_cast<std::chrono::seconds>(now - it->second->since);
  for (auto* records : {&answer.answer, &answer.authority, &answer.additional}) {
    for (Record& r : *records) {
      r.ttl -= std::min(r.ttl, static_cast<std::uint32_t>(age.count()));
    }
  }
  return answer;
}

void Cache::put(const QueryKey& requested, const Message& answer, TimePoint now) {
  const std::uint32_t seconds = seconds_of(answer);
  if (seconds == 0) return;
  std::string key = key_of(requested);
  if (const auto it = by_key_.find(key); it != by_key_.end()) {
    const auto entry = it->second;
    by_key_.erase(it);
    entries_.erase(entry);
  }
  entries_.push_front({std::move(key), answer, now, now + std::chrono::seconds(seconds)});
  by_key_.emplace(entries_.front().key, entries_.begin());
  if (entries_.size() <= capacity_) return;
  by_key_.erase(entries_.back().key);
  entries_.pop_back();
}

}  // namespace skiff::dns
