// Decides from the servers' digests at one log index whose state is right. Pure.
#pragma once

#include <map>
#include <optional>
#include <set>

#include "skiff/storage/raft/raft.hpp"
#include "state_digest.hpp"

namespace skiff::raft {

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
