// Decides from the servers' digests at one log index whose state is right. Pure.
#pragma once

#include <map>
#include <optional>
#include <set>

#include "skiff/raft/raft.hpp"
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
  std::map<Id, Integrity> announced;  // the verdicts that were sent
};

// Returns the verdict on `member`, which has reported:
//   verified, damaged  its digest is, or is not, that of a majority of the voters that do not
//   abstain verified, disputed without such a majority: it is, or is not, that of a verified
//   server,
//                      preferably the leader
//   disputed           without either: some digest differs from its own
//   unverified         more reports are needed
Integrity judge(const Comparison& comparison, Id member, Id leader, const std::set<Id>& voters);

}  // namespace skiff::raft
