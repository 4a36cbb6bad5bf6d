// Decides from the servers' digests at one log index whose state is right. Pure.
#pragma once

#include <map>
#include <optional>
#include <set>
#include <unordered_map>

#include "skiff/storage/raft/raft.hpp"
#include "skiff/storage/store/log.hpp"

namespace skiff::raft {

// A count and hash of the live keys, by which servers compare their state.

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

// What one server reports about its state at the index.
struct StateReport {
  std::optional<Digest> digest;  // empty: it has no usable state, and abstains
  bool verified = false;         // an earlier comparison has confirmed its state
  std::uint64_t nonce = 0;       // changes whenever it loads a state; repeated in the verdict
};

struct Comparison {
  std::map<Id, StateReport> reports;
  bool complete = false;              // every voter that has not reported is down
  std::map<Id, Integrity> announced;  // the verdicts that were sent
};

// Returns the verdict on `member`, which has reported. The first rule that applies decides:
// 1. If a majority of the voters that do not abstain agree, it is verified or damaged.
// 2. If a server is verified, preferably the leader, it is verified or disputed.
// 3. If some voter's digest differs from its own, it is disputed.
// 4. If it votes and the comparison is complete, it is verified: no other copy is available.
// 5. It is unverified.
Integrity evaluate_integrity(const Comparison& comparison, Id member, Id leader,
                             const std::set<Id>& voters);

}  // namespace skiff::raft
