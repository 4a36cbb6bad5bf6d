// Tracks the desired contents of an nftables table by owner and computes incremental changes. No
// I/O.
#pragma once

#include <map>
#include <memory>
#include <optional>
#include <string>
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
  void take_sets(Changes& changes);
  void set_element(const Slot& slot, const std::string& owner,
                   const std::optional<ElementValue>& data);
  std::optional<ElementValue> effective(const Slot& slot) const;
  void touch_chain(const std::string& name);

  std::map<std::string, Items> owners_;
  std::map<Slot, std::map<std::string, ElementValue>> slots_;
  std::map<std::string, Chain> chains_;
  std::map<std::string, SharedSet> sets_;
  // Previous values of the entries modified since changes were last taken.
  std::map<Slot, std::optional<ElementValue>> slots_before_;
  std::map<std::string, RulesPtr> chains_before_;  // null: did not exist
};

}  // namespace skiff::nft
