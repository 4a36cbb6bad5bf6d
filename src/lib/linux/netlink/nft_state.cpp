// Computes incremental changes to an nftables table.
#include "skiff/lib/linux/nft_state.hpp"

namespace skiff::nft {
namespace {

bool same_rules(const RulesPtr& a, const RulesPtr& b) {
  return a == b || (a != nullptr && b != nullptr && *a == *b);
}

// A packed slot is the set's name, a zero and the key. A packed value is the size of the bytes, the
// bytes, and the verdict's type and chain, if any. Returns the size of the slot.
std::size_t pack_element(const Slot& slot, const ElementValue& data, std::string& out) {
  const auto text_of = [](const Bytes& bytes) {
    return std::string_view(reinterpret_cast<const char*>(bytes.data()), bytes.size());
  };
  SKIFF_ENSURE(data.value.size() <= UINT8_MAX, "the value of an nftables element is too long");
  out.assign(slot.set).append(1, '\0').append(text_of(slot.key));
  const std::size_t slot_size = out.size();
  out.append(1, static_cast<char>(data.value.size())).append(text_of(data.value));
  if (data.verdict)
    out.append(1, static_cast<char>(data.verdict->type)).append(data.verdict->chain);
  return slot_size;
}

void add_packed_element(std::string_view slot, std::string_view value,
                        std::map<std::string, std::vector<Element>>& by_set) {
  const std::string set(slot.substr(0, slot.find('\0')));
  const std::string_view key = slot.substr(set.size() + 1);
  const std::string_view bytes = value.substr(1, static_cast<std::uint8_t>(value[0]));
  const std::string_view verdict = value.substr(1 + bytes.size());
  Element& element = by_set[set].emplace_back();
  element.key.assign(key.begin(), key.end());
  element.value.assign(bytes.begin(), bytes.end());
  if (!verdict.empty())
    element.verdict = {static_cast<Verdict::Type>(verdict[0]), std::string(verdict.substr(1))};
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

bool RulesetState::BySlotAndOwner::operator()(const Claim& a, const Claim& b) const {
  const int order = a.slot().compare(b.slot());
  return order != 0 ? order < 0 : *a.owner < *b.owner;
}

std::string_view RulesetState::effective(std::string_view slot) const {
  const auto first = claims_.lower_bound(slot);
  return first != claims_.end() && first->slot() == slot ? first->value() : "";
}

void RulesetState::touch_slot(std::string_view slot) {
  const auto [before, is_first] = slots_before_.try_emplace(std::string(slot));
  if (is_first) before->second = effective(slot);
}

void RulesetState::set_elements(const std::string& owner, Owned& owned,
                                const std::map<Slot, ElementValue>& elements) {
  const std::vector<Claims::const_iterator> before = std::exchange(owned.claims, {});
  owned.claims.reserve(elements.size());
  auto old = before.begin();
  const auto drop_old = [&] {
    touch_slot((*old)->slot());
    claims_.erase(*old++);
  };
  std::string bytes;
  for (const auto& [slot, data] : elements) {
    const std::size_t slot_size = pack_element(slot, data, bytes);
    const std::string_view packed_slot = std::string_view(bytes).substr(0, slot_size);
    while (old != before.end() && (*old)->slot() <= packed_slot && (*old)->bytes != bytes)
      drop_old();
    if (old != before.end() && (*old)->bytes == bytes) {
      owned.claims.push_back(*old++);
      continue;
    }
    touch_slot(packed_slot);
    owned.claims.push_back(claims_.insert({bytes, slot_size, &owner}).first);
  }
  while (old != before.end()) drop_old();
}

void RulesetState::touch_chain(const std::string& name) {
  const auto it = chains_.find(name);
  chains_before_.try_emplace(name, it == chains_.end() ? nullptr : it->second.rules);
}

void RulesetState::set(const std::string& owner, Items items) {
  const auto entry = owners_.try_emplace(owner).first;
  Owned& old = entry->second;
  for (auto& [name, set] : items.sets) {
    SharedSet& shared = sets_.try_emplace(name, SharedSet{set}).first->second;
    ++shared.owners;
    set = shared.set;  // one copy for all owners
  }
  for (const auto& [name, set] : old.sets) --sets_.at(name).owners;
  set_elements(entry->first, old, items.elements);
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
    owners_.erase(entry);
  } else {
    old.chains = std::move(items.chains);
    old.sets = std::move(items.sets);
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
  for (auto it = slots_before_.begin(); it != slots_before_.end(); it = slots_before_.erase(it)) {
    const auto& [slot, before] = *it;
    const std::string_view current = effective(slot);
    if (before == current) continue;
    if (!before.empty()) add_packed_element(slot, before, changes.removed);
    if (!current.empty()) add_packed_element(slot, current, changes.added);
  }
  chains_before_.clear();
  return changes;
}

Changes RulesetState::take_everything() {
  Changes changes;
  for (auto& [name, shared] : sets_) shared.written = false;
  take_sets(changes);
  for (const auto& [name, chain] : chains_) changes.chains.push_back({name, true, chain.rules});
  chains_before_.clear();
  slots_before_.clear();
  std::string_view previous;
  for (const Claim& claim : claims_) {
    if (std::exchange(previous, claim.slot()) != claim.slot())
      add_packed_element(claim.slot(), claim.value(), changes.added);
  }
  return changes;
}

}  // namespace skiff::nft
