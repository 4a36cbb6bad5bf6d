// Applying a strategic merge patch.
#include <set>

#include "member_eraser.hpp"
#include "patch/strategic_directives.hpp"
#include "skiff/api/sharing.hpp"
#include "skiff/lib/base/budget.hpp"

namespace skiff::api {
namespace strategic {
namespace {

Error expected(std::string_view what, const Value& got) {
  return unmergeable("expected a " + std::string(what) + ", but received " + to_json(got));
}

// The name after the slash of `$setElementOrder/name`.
Result<std::string> target_of(std::string_view member, std::string_view prefix) {
  if (member.size() > prefix.size() + 1 && member[prefix.size()] == '/') {
    return std::string(member.substr(prefix.size() + 1));
  }
  return bad_request(prefix == kSetOrder ? "invalid patch format of setElementOrder list"
                                         : "invalid patch format of primitive list");
}

class Merger {
 public:
  explicit Merger(bool to_object) : to_object_(to_object) {}

  Result<Value> object(Value original, Value patch, const Type* type);

 private:
  using List = std::vector<Value>;

  Result<void> retain_keys(Value& original, Value& patch) const;
  Result<void> ordered_lists(Value& original, Value& patch, const Type* type);
  Result<void> ordered_list(Value& original, Value& patch, const Type* type,
                            std::string_view directive, const Value& order);
  Result<void> all_members(Value& original, Value& patch, const Type* type);
  Result<void> member(Value& original, MemberEraser& eraser, const Type* type,
                      std::string_view name, Value patch, bool deletes);

  Result<Value> list(Value original, Value patch, const Strategy& strategy, bool deletes);
  Result<void> apply_list_directives(List& original, List& patch, std::string_view merge_key) const;
  Result<void> merge_maps(List& original, List patch, const Strategy& strategy);

  bool to_object_;
  Budget repeated_{2U << 20U};  // bytes of elements that are merged into more than once
};

// Where a part of the patch goes that is not merged with anything.
enum class Destination : std::uint8_t {
  absent,    // nulls have nothing to remove, and an object with $patch has nothing to act on
  replaced,  // nulls stay, and are decoded as zero values
};

// Removes the directives from `v`. Returns false if `v` itself must be removed.
bool strip(Value& v, Destination destination) {
  const bool absent = destination == Destination::absent;
  if (v.is_array()) {
    std::erase_if(v.mutable_items(), [&](Value& item) { return !strip(item, destination); });
  } else if (v.is_object()) {
    if (absent && v.has(kPatch)) return false;
    std::erase_if(v.mutable_members(), [&](Member& m) {
      return (absent && m.value.is_null()) || m.name == kPatch || m.name == kRetainKeys ||
             m.name.starts_with(kSetOrder) || m.name.starts_with(kDeleteFrom) ||
             !strip(m.value, destination);
    });
  }
  return true;
}

Result<void> check_order(const Value& list, const Value& order, std::string_view merge_key) {
  std::size_t at = 0;
  for (const Value& element : list.items()) {
    if (!merge_key.empty()) {
      if (!element.is_object()) return expected("map", element);
      if (element.has(kPatch)) continue;
      if (!element.has(merge_key)) return missing_merge_key(element, merge_key);
    }
    const std::string wanted = identity(element, merge_key);
    while (at < order.size() && identity(order[at], merge_key) != wanted) ++at;
    if (at++ < order.size()) continue;
    return unmergeable("The order in patch list:\n" + to_json(list) + "\n doesn't match " +
                       std::string(kSetOrder) + " list:\n" + to_json(order) + "\n");
  }
  return {};
}

Result<void> check_maps(std::span<const Value> list, std::string_view merge_key) {
  for (const Value& element : list) {
    if (!element.is_object()) return expected("map", element);
    if (!element.has(merge_key)) return missing_merge_key(element, merge_key);
  }
  return {};
}

// Returns the elements of `merged` that `wanted` names, in that order. The other elements keep
// their order in `live`: each precedes the first named element that followed it there.
Result<Value> arrange(std::vector<Value> merged, const Order& wanted, const Order& live,
                      std::string_view merge_key) {
  if (!merge_key.empty()) SKIFF_CHECK(check_maps(merged, merge_key));
  std::vector<Value> named;
  std::vector<Value> others;
  for (Value& v : merged) (wanted.contains(v) ? named : others).push_back(std::move(v));
  sort_by(named, wanted);
  sort_by(others, live);
  std::vector<Value> out;
  out.reserve(merged.size());
  auto other = others.begin();
  for (Value& v : named) {
    const std::size_t position = live.index(v);
    while (other != others.end() && position != Order::npos) {
      const std::size_t at = live.index(*other);
      if (at == Order::npos || at >= position) break;
      out.push_back(std::move(*other++));
    }
    out.push_back(std::move(v));
  }
  std::move(other, others.end(), std::back_inserter(out));
  return Value::array(std::move(out));
}

// Returns the effective order of the live list: added elements take the positions of deleted ones.
// This reproduces a client-visible effect of slice aliasing upstream.
Order effective_live_order(const Value* live, const Value* added, std::string_view merge_key) {
  std::vector<std::string> names;
  if (live == nullptr) return Order(std::move(names), merge_key);
  std::set<std::string> deleted;
  if (added != nullptr) {
    for (const Value& v : added->items()) {
      if (is_delete(v)) deleted.insert(identity(v, merge_key));
    }
  }
  std::set<std::string> known;
  for (const Value& v : live->items()) {
    std::string name = identity(v, merge_key);
    if (deleted.contains(name)) continue;
    known.insert(name);
    names.push_back(std::move(name));
  }
  if (added != nullptr) {
    for (const Value& v : added->items()) {
      if (names.size() >= live->size()) break;
      std::string name = identity(v, merge_key);
      if (!v.has(kPatch) && known.insert(name).second) names.push_back(std::move(name));
    }
  }
  return Order(std::move(names), merge_key);
}

Result<Value> Merger::object(Value original, Value patch, const Type* type) {
  if (const Value* directive = patch.find(kPatch)) {
    const auto& kind = directive->as_string();
    if (kind == "replace") {
      patch.erase(kPatch);
      return patch;
    }
    if (kind == "delete") return Value::object();
    return unmergeable("unknown patch type: " + kind + " in map: " + to_json(patch));
  }
  if (original.is_null()) original = Value::object();
  SKIFF_CHECK(retain_keys(original, patch));
  SKIFF_CHECK(ordered_lists(original, patch, type));
  SKIFF_CHECK(all_members(original, patch, type));
  return original;
}

Result<void> Merger::all_members(Value& original, Value& patch, const Type* type) {
  MemberEraser eraser(original);
  // Deletions first: an element that the patch both deletes and adds stays.
  for (Member& m : patch.mutable_members()) {
    if (!m.name.starts_with(kDeleteFrom)) continue;
    if (!to_object_) {
      original.set(m.name, std::move(m.value));
      continue;
    }
    SKIFF_TRY(const std::string name, target_of(m.name, kDeleteFrom));
    if (!m.value.is_array()) return bad_request("invalid patch format of primitive list");
    SKIFF_CHECK(member(original, eraser, type, name, std::move(m.value), true));
  }
  for (Member& m : patch.mutable_members()) {
    if (m.name.starts_with(kDeleteFrom)) continue;
    SKIFF_CHECK(member(original, eraser, type, m.name, std::move(m.value), false));
  }
  return {};
}

Result<void> Merger::retain_keys(Value& original, Value& patch) const {
  const Value* found = patch.find(kRetainKeys);
  if (found == nullptr) return {};
  const Value keys = *found;
  patch.erase(kRetainKeys);
  if (!to_object_) {
    const Value* other = original.find(kRetainKeys);
    if (other != nullptr && *other != keys) {
      return bad_request(to_json(*other) + " and " + to_json(keys) +
                         " are not deep equal: this may happen when calculating the 3-way diff "
                         "patch");
    }
    original.set(kRetainKeys, keys);
    return {};
  }
  if (!keys.is_array()) return bad_request("invalid patch format of retainKeys");
  std::set<std::string_view> kept;
  for (const Value& key : keys.items()) kept.insert(key.as_string());
  for (const Member& m : patch.members()) {
    if (m.value.is_null() || m.name.starts_with(kDeleteFrom) || m.name.starts_with(kSetOrder)) {
      continue;
    }
    if (!kept.contains(m.name)) return bad_request("invalid patch format of retainKeys");
  }
  if (original.is_object()) {
    std::erase_if(original.mutable_members(),
                  [&](const Member& m) { return !kept.contains(m.name); });
  }
  return {};
}

// Merges lists that have $setElementOrder, and removes them from the patch.
Result<void> Merger::ordered_lists(Value& original, Value& patch, const Type* type) {
  std::vector<Member> orders;
  for (Member& m : patch.mutable_members()) {
    if (m.name.starts_with(kSetOrder)) orders.push_back({m.name, std::move(m.value)});
  }
  std::erase_if(patch.mutable_members(),
                [](const Member& m) { return m.name.starts_with(kSetOrder); });
  for (Member& m : orders) {
    if (!to_object_) {
      const Value* other = original.find(m.name);
      if (other != nullptr && *other != m.value) {
        return bad_request("invalid patch format of setElementOrder list");
      }
      original.set(m.name, m.value);
    }
    SKIFF_CHECK(ordered_list(original, patch, type, m.name, m.value));
  }
  return {};
}

Result<void> Merger::ordered_list(Value& original, Value& patch, const Type* type,
                                  std::string_view directive, const Value& order) {
  if (!order.is_array()) return bad_request("invalid patch format of setElementOrder list");
  SKIFF_TRY(const std::string name, target_of(directive, kSetOrder));
  Value* live = original.find(name);
  Value* added = patch.find(name);
  if (live != nullptr && !live->is_array()) return expected("list", *live);
  if (added != nullptr && !added->is_array()) return expected("list", *added);
  if (live == nullptr && added == nullptr) return {};
  SKIFF_TRY(const Strategy strategy, strategy_of(type, name));
  if (added != nullptr) SKIFF_CHECK(check_order(*added, order, strategy.merge_key));

  if (!strategy.merge_key.empty()) SKIFF_CHECK(check_maps(order.items(), strategy.merge_key));
  const Order before = effective_live_order(live, added, strategy.merge_key);
  Value merged = live != nullptr ? std::move(*live) : Value::array();
  if (added != nullptr) {
    Value elements = std::move(*added);
    patch.erase(name);
    if (live == nullptr) {
      merged = std::move(elements);
    } else {
      SKIFF_TRY(merged, list(std::move(merged), std::move(elements), strategy, false));
    }
  }
  SKIFF_TRY(Value arranged,
            arrange(std::move(merged.mutable_items()), Order(order.items(), strategy.merge_key),
                    before, strategy.merge_key));
  if (to_object_ && live == nullptr) strip(arranged, Destination::absent);
  original.set(name, std::move(arranged));
  return {};
}

Result<void> Merger::member(Value& original, MemberEraser& eraser, const Type* type,
                            std::string_view name, Value patch, bool deletes) {
  const auto replace = [&](Destination destination) {
    if (to_object_ && (patch.is_null() || !strip(patch, destination))) {
      eraser.erase_later(name);
    } else {
      original.set(name, std::move(patch));
    }
  };
  Value* live = original.find(name);
  const bool mergeable =
      live != nullptr && live->type() == patch.type() && (patch.is_array() || patch.is_object());
  if (!mergeable) {
    if (!deletes) replace(Destination::absent);
    return {};
  }
  SKIFF_TRY(const Strategy strategy, strategy_of(type, name));
  if (patch.is_object()) {
    if (strategy.replace && !patch.has(kPatch)) {
      replace(Destination::replaced);
      return {};
    }
    SKIFF_TRY(*live, object(std::move(*live), std::move(patch), strategy.type));
    return {};
  }
  SKIFF_TRY(*live, list(std::move(*live), std::move(patch), strategy, deletes));
  return {};
}

Result<Value> Merger::list(Value original, Value patch, const Strategy& strategy, bool deletes) {
  if (!strategy.merge) {
    if (deletes) return original;
    if (to_object_) strip(patch, Destination::replaced);
    return patch;
  }
  SKIFF_TRY(const ElementType kind, element_type_of(original.items(), patch.items()));
  if (kind == ElementType::none) return original;
  List merged = std::move(original.mutable_items());
  List elements = std::move(patch.mutable_items());
  if (kind == ElementType::scalars) {
    const Order wanted(elements, "");
    if (deletes && to_object_) {
      std::erase_if(merged, [&](const Value& v) { return wanted.contains(v); });
      return Value::array(std::move(merged));
    }
    const Order live(merged, "");
    std::set<std::string> seen;
    std::move(elements.begin(), elements.end(), std::back_inserter(merged));
    std::erase_if(merged, [&](const Value& v) { return !seen.insert(identity(v, "")).second; });
    return arrange(std::move(merged), wanted, live, "");
  }
  const std::string_view key = strategy.merge_key;
  if (key.empty()) return unmergeable("cannot merge lists without merge key");
  SKIFF_CHECK(apply_list_directives(merged, elements, key));
  const Order wanted(elements, key);
  const Order live(merged, key);
  SKIFF_CHECK(merge_maps(merged, std::move(elements), strategy));
  return arrange(std::move(merged), wanted, live, key);
}

// Elements with a $patch: `delete` removes the one of the same key, `replace` means that the rest
// of the patch is the new list.
Result<void> Merger::apply_list_directives(List& original, List& patch,
                                           std::string_view merge_key) const {
  bool replace = false;
  std::set<std::string> deleted;
  for (const Value& element : patch) {
    const Value* directive = element.find(kPatch);
    if (directive == nullptr) continue;
    const auto& kind = directive->as_string();
    if (kind == "delete") {
      if (!element.has(merge_key)) return missing_merge_key(element, merge_key);
      deleted.insert(identity(element, merge_key));
    } else if (kind == "replace") {
      replace = true;
    } else if (kind == "merge") {
      return unmergeable("merging lists cannot yet be specified in the patch");
    } else {
      return unmergeable("unknown patch type: " + kind + " in map: " + to_json(element));
    }
  }
  std::erase_if(patch, [](const Value& element) { return element.has(kPatch); });
  if (replace) {
    original = std::move(patch);
    patch.clear();
    if (to_object_) {
      for (Value& v : original) strip(v, Destination::replaced);
    }
  } else if (!deleted.empty()) {
    std::erase_if(original,
                  [&](const Value& v) { return deleted.contains(identity(v, merge_key)); });
  }
  return {};
}

Result<void> Merger::merge_maps(List& original, List patch, const Strategy& strategy) {
  std::unordered_map<std::string, std::size_t> positions;
  for (std::size_t i = 0; i < original.size(); ++i) {
    if (original[i].has(strategy.merge_key)) {
      positions.emplace(identity(original[i], strategy.merge_key), i);
    }
  }
  std::set<std::size_t> merged;
  for (Value& element : patch) {
    if (!element.has(strategy.merge_key)) return missing_merge_key(element, strategy.merge_key);
    const auto [found, added] =
        positions.emplace(identity(element, strategy.merge_key), original.size());
    if (added) {
      original.push_back(std::move(element));
      if (to_object_) strip(original.back(), Destination::replaced);
      continue;
    }
    Value& live = original[found->second];
    if (!merged.insert(found->second).second && !repeated_.spend(live.footprint())) {
      return Error{Code::too_large,
                   "the patch repeats the merge key " + found->first.substr(0, 80) + " too often"};
    }
    SKIFF_TRY(live, object(std::move(live), std::move(element), strategy.type));
  }
  return {};
}

}  // namespace

Result<Value> merge_object(Value original, Value patch, const Type* type, bool to_object) {
  return Merger(to_object).object(std::move(original), std::move(patch), type);
}

}  // namespace strategic

Result<void> strategic_merge_patch(const Type& type, Value& doc, const Value& patch) {
  if (!patch.is_object() || !(doc.is_object() || doc.is_null())) {
    return Error{Code::bad_request, "invalid JSON document"};
  }
  SKIFF_TRY(doc, strategic::merge_object(share(doc), patch, &type, true));
  return {};
}

}  // namespace skiff::api
