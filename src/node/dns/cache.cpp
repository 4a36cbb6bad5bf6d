#include "cache.hpp"

#include <algorithm>

namespace skiff::dns {
namespace {

// In seconds. Short, so that changed records are seen soon.
constexpr std::uint32_t kMaxTtl = 300, kMaxNegativeTtl = 30;
// Larger responses are not cached. A pod can query a nameserver that it controls.
constexpr std::size_t kMaxRecords = 100, kMaxRecordBytes = 4096;

std::string key_of(const QueryKey& query) {
  std::string key = lower(query.question.name);
  append_u16(key, query.question.type);
  append_u16(key, query.question.klass);
  key.push_back(static_cast<char>((query.dnssec_ok ? 1 : 0) + (query.checking_disabled ? 2 : 0)));
  return key;
}

// The MINIMUM field, which ends a SOA record: the TTL of negative responses (RFC 2308).
std::uint32_t soa_minimum(const Record& soa) {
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

// In seconds; 0 if the response must not be cached.
std::uint32_t cache_ttl(const Message& m) {
  if (m.truncated || is_too_large(m)) return 0;
  if (m.rcode == Rcode::ok && !m.answer.empty()) {
    std::uint32_t minimum = kMaxTtl;
    for (const Record& r : m.answer) minimum = std::min(minimum, r.ttl);
    return minimum;
  }
  if (m.rcode != Rcode::ok && m.rcode != Rcode::no_such_name) return 0;
  for (const Record& r : m.authority) {
    if (r.type == type::soa) return std::min({kMaxNegativeTtl, r.ttl, soa_minimum(r)});
  }
  return 0;
}

}  // namespace

std::optional<Message> Cache::find(const QueryKey& query, TimePoint now) {
  const std::string key = key_of(query);
  const Entry* entry = entries_.find(key);
  if (entry == nullptr) return std::nullopt;
  if (entry->expires <= now) {
    entries_.erase(key);
    return std::nullopt;
  }
  Message response = entry->response;
  const auto age = std::chrono::duration_cast<std::chrono::seconds>(now - entry->stored);
  for (auto* records : {&response.answer, &response.authority, &response.additional}) {
    for (Record& r : *records) {
      r.ttl -= std::min(r.ttl, static_cast<std::uint32_t>(age.count()));
    }
  }
  return response;
}

void Cache::put(const QueryKey& query, const Message& response, TimePoint now) {
  const std::chrono::seconds ttl(cache_ttl(response));
  if (ttl.count() > 0) entries_[key_of(query)] = {response, now, now + ttl};
}

}  // namespace skiff::dns
