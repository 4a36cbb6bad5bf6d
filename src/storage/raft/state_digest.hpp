// A count and hash of the live keys, by which servers compare their state.
#pragma once

#include <unordered_map>

#include "skiff/storage/store/log.hpp"

namespace skiff::raft {

struct Digest {
  store::Revision revision = 0;
  std::uint64_t keys = 0;
  std::uint64_t hash = 0;  // the sum of hash_of() over all live keys, so their order is irrelevant
  bool operator==(const Digest&) const = default;
};

// Covers the key, its revisions, its attributes and the unencrypted value.
std::uint64_t hash_of(const store::Item& item);

// Maintains the digest while records are applied. Takes about 40 bytes per live key.
class StateDigest {
 public:
  void apply(const store::Record& record);
  Digest at(store::Revision revision) const { return {revision, hashes_.size(), sum_}; }

 private:
  std::unordered_map<std::uint64_t, std::uint64_t> hashes_;  // by the checksum of the key
  std::uint64_t sum_ = 0;
};

}  // namespace skiff::raft
