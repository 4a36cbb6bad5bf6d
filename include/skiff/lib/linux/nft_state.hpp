// Tracks the desired contents of an nftables table by owner and computes incremental changes. No
// I/O.
#pragma once

#include <map>
#include <memory>
#include <optional>
#include <set>
#include <string>
#include <string_view>
#include <vector>

#include "skiff/lib/linux/nft_intervals.hpp"
#include "skiff/lib/linux/nftables.hpp"

namespace skiff::nft {

// Identifies an element by its set or map and its key.
struct Slot {
  std::string set;
  Bytes key;
  auto operator<=>(const Slot&) const = default;
};

// An element's value: nothing (a set), bytes (a map) or a verdict.
struct ElementValue {
  Bytes value;
  std::optional<Verdict> verdict;
  bool operator==(const ElementValue&) const = default;
};

using RulesPtr = std::shared_ptr<const std::vector<Rule>>;
// By IntervalSet::name(). A set never changes: other content has another name.
using IntervalSets = std::map<std::string, std::shared_ptr<const IntervalSet>>;

// The entries that one owner (such as a Service port) needs. Owners may share entries.
struct Items {
  std::map<std::string, RulesPtr> chains;  // owners that share a chain agree on its rules
  std::map<Slot, ElementValue> elements;
  IntervalSets sets;  // that the chains refer to
};

// One transaction, ordered so that every step is valid: chains are added before references to them,
// and nothing is deleted while referenced.
struct Changes {
  struct ChainChange {
    std::string name;
    bool is_new = false;
    RulesPtr rules;
  };
  std::vector<ChainChange> chains;
  std::map<std::string, std::vector<Element>> removed, added;  // by set
  std::vector<std::string> dropped_chains;
  IntervalSets sets;
  std::vector<std::string> dropped_sets;

  bool empty() const {
    return chains.empty() && removed.empty() && added.empty() && dropped_chains.empty() &&
           sets.empty() && dropped_sets.empty();
  }
  void write(Batch& batch) const;
};

class RulesetState {
 public:
  RulesetState() = default;
  RulesetState(RulesetState&&) = default;  // a copy would point into the original
  RulesetState& operator=(RulesetState&&) = default;

  // Replaces the entries of `owner`; empty `items` removes the owner. If owners disagree about a
  // slot, the first by name wins.
  void set(const std::string& owner, Items items);

  // Returns the net changes since the last call.
  Changes take_changes();
  // Returns the whole state as changes to an empty table, and discards pending changes.
  Changes take_everything();

 private:
  struct Chain {
    RulesPtr rules;
    std::size_t owners = 0;  // number of owners
  };
  struct SharedSet {
    std::shared_ptr<const IntervalSet> set;
    std::size_t owners = 0;
    bool written = false;
  };
  // One owner's element, packed, because addresses and ports multiply to very many.
  struct Claim {
    std::string_view slot() const { return std::string_view(bytes).substr(0, slot_size); }
    std::string_view value() const { return std::string_view(bytes).substr(slot_size); }

    std::string bytes;  // sorts by Slot
    std::size_t slot_size = 0;
    const std::string* owner = nullptr;  // a key of `owners_`
  };
  struct BySlotAndOwner {
    using is_transparent = void;
    bool operator()(const Claim& a, const Claim& b) const;
    bool operator()(const Claim& a, std::string_view slot) const { return a.slot() < slot; }
  };
  using Claims = std::set<Claim, BySlotAndOwner>;
  struct Owned {
    std::map<std::string, RulesPtr> chains;
    std::vector<Claims::const_iterator> claims;  // by slot
    IntervalSets sets;
  };
  void take_sets(Changes& changes);
  void set_elements(const std::string& owner, Owned& owned,
                    const std::map<Slot, ElementValue>& elements);
  std::string_view effective(std::string_view slot) const;  // the packed value; "" if it has none
  void touch_slot(std::string_view slot);
  void touch_chain(const std::string& name);

  std::map<std::string, Owned> owners_;
  Claims claims_;
  std::map<std::string, Chain> chains_;
  std::map<std::string, SharedSet> sets_;
  // Previous values of the entries modified since changes were last taken.
  std::map<std::string, std::string> slots_before_;  // packed
  std::map<std::string, RulesPtr> chains_before_;    // null: did not exist
};

}  // namespace skiff::nft
