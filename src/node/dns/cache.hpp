// Caches upstream DNS responses for their TTL (RFC 1035, RFC 2308). No I/O; use only on the event
// loop.
#pragma once

#include <optional>

#include "message.hpp"
#include "skiff/lib/base/clock.hpp"
#include "skiff/lib/base/lru_map.hpp"

namespace skiff::dns {

// The parameters of an upstream query.
struct QueryKey {
  Question question;
  bool dnssec_ok = false;
  bool checking_disabled = false;
};

class Cache {
 public:
  explicit Cache(std::size_t capacity) : entries_(capacity) {}

  // Returns the cached response, with TTLs reduced by its age.
  std::optional<Message> find(const QueryKey& query, TimePoint now);
  // Caches positive and negative responses, and ignores all others.
  void put(const QueryKey& query, const Message& response, TimePoint now);
  std::size_t size() const noexcept { return entries_.size(); }

 private:
  struct Entry {
    Message response;
    TimePoint stored, expires;
  };
  LruMap<Entry> entries_;
};

}  // namespace skiff::dns
