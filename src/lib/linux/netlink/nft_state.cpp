// Computes incremental changes to an nftables table.
#include "skiff/lib/linux/nft_state.hpp"

namespace skiff::nft {
namespace {

bool same_rules(const RulesPtr& a, const RulesPtr& b) {
  return a == b || (a != nullptr && b != nullptr && *a == *b);
}

Element element(const Slot& slot, const ElementValue& data) {
  return {slot.key, data.value, data.verdict, ""};
}

}  // namespace

void Changes::write(Batch& batch) const {
  for (const auto& [name, set] : sets) set->write(batch, name);
  for (const auto& c : chains) {
    if (c.is_new) {
      batch.add_chain(c.name);
    } else {
      batch.flush_chain(c.name);
    }
  }
  for (const auto& c : chains) {
    for (const auto& rule : *c.rules) batch.add_rule(c.name, rule);
  }
  for (const auto& [set, elements] : removed) batch.delete_elements(set, elements);
  for (const auto& [set, elements] : added) batch.add_elements(set, elements);
  // Deleted chains may jump to each other, so all are flushed before the first is deleted.
  for (const auto& name : dropped_chains) batch.flush_chain(name);
  for (const auto& name : dropped_chains) batch.delete_chain(name);
  for (const auto& name : dropped_sets) batch.delete_set(name);
}

std::optional<ElementValue> RulesetState::effective(const Slot& slot) const {
  const auto it = slots_.find(slot);
  if (it == slots_.end()) return std::nullopt;
  return it->second.begin()->second;
}

void RulesetState::set_element(const Slot& slot, const std::string& owner,
                               const std::optional<ElementValue>& data) {
  slots_before_.try_emplace(slot, effective(slot));
  if (data) {
    slots_[slot].insert_or_assign(owner, *data);
    return;
  }
  const auto it = slots_.find(slot);
  if (it == slots_.end()) return;
  it->second.erase(owner);
  if (it->second.empty()) slots_.erase(it);
}

void RulesetState::touch_chain(const std::string& name) {
  const auto it = chains_.find(name);
  chains_before_.try_emplace(name, it == chains_.end() ? nullptr : it->second.rules);
}

void RulesetState::set(const std::string& owner, Items items) {
  Items& old = owners_[owner];
  for (auto& [name, set] : items.sets) {
    SharedSet& shared = sets_.try_emplace(name, SharedSet{set}).first->second;
    ++shared.owners;
    set = shared.set;  // one copy for all owners
  }
  for (const auto& [name, set] : old.sets) --sets_.at(name).owners;
  for (const auto& [slot, data] : old.elements) {
    if (!items.elements.contains(slot)) set_element(slot, owner, std::nullopt);
  }
  for (const auto& [slot, data] : items.elements) {
    const auto it = old.elements.find(slot);
    if (it == old.elements.end() || !(it->second == data)) set_element(slot, owner, data);
  }
  for (const auto& [name, rules] : items.chains) {
    const bool had = old.chains.contains(name);
    if (had && same_rules(old.chains.at(name), rules)) continue;
    touch_chain(name);
    Chain& chain = chains_[name];
    chain.rules = rules;
    chain.owners += had ? 0 : 1;
  }
  for (const auto& [name, rules] : old.chains) {
    if (items.chains.contains(name)) continue;
    touch_chain(name);
    const auto it = chains_.find(name);
    if (--it->second.owners == 0) chains_.erase(it);
  }
  if (items.chains.empty() && items.elements.empty() && items.sets.empty()) {
    owners_.erase(owner);
  } else {
    old = std::move(items);
  }
}

void RulesetState::take_sets(Changes& changes) {
  for (auto& [name, shared] : sets_) {
    const bool written = std::exchange(shared.written, true);
    if (shared.owners > 0 && !written) changes.sets.emplace(name, shared.set);
    if (shared.owners == 0 && written) changes.dropped_sets.push_back(name);
  }
  std::erase_if(sets_, [](const auto& entry) { return entry.second.owners == 0; });
}

Changes RulesetState::take_changes() {
  Changes changes;
  take_sets(changes);
  for (auto& [name, before] : chains_before_) {
    const auto current = chains_.find(name);
    if (current == chains_.end()) {
      if (before) changes.dropped_chains.push_back(name);
    } else if (!same_rules(before, current->second.rules)) {
      changes.chains.push_back({name, before == nullptr, current->second.rules});
    }
  }
  for (const auto& [slot, before] : slots_before_) {
    const auto current = effective(slot);
    if (before == current) continue;
    if (before) changes.removed[slot.set].push_back(element(slot, *before));
    if (current) changes.added[slot.set].push_back(element(slot, *current));
  }
  chains_before_.clear();
  slots_before_.clear();
  return changes;
}

Changes RulesetState::take_everything() {
  Changes changes;
  for (auto& [name, shared] : sets_) shared.written = false;
  take_sets(changes);
  for (const auto& [name, chain] : chains_) changes.chains.push_back({name, true, chain.rules});
  for (const auto& [slot, owners] : slots_) {
    changes.added[slot.set].push_back(element(slot, owners.begin()->second));
  }
  chains_before_.clear();
  slots_before_.clear();
  return changes;
}

}  // namespace skiff::nft
