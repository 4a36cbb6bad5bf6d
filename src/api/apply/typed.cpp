#include "apply/typed.hpp"

#include <algorithm>

namespace skiff::api {
namespace {

bool collect(const Value& v, const Shape& shape, FieldSet& children);

void collect_items(const Value& v, const Shape& shape, FieldSet& children) {
  std::vector<Item> items = sorted_items_of(shape, v);
  for (std::size_t i = 0; i < items.size();) {
    std::size_t next = i + 1;
    while (next < items.size() && items[next].step == items[i].step) ++next;
    // Items with duplicate keys are owned atomically.
    FieldSet parts;
    if (next == i + 1) collect(*items[i].value, shape.item(), parts);
    children.append(std::move(items[i].step), true, std::move(parts));
    i = next;
  }
}

// Collects the fields of `v`. Returns true if `v` is a leaf.
bool collect(const Value& v, const Shape& shape, FieldSet& children) {
  if (v.is_null() || !shape.is_granular()) return true;
  if (shape.kind == Kind::list) {
    collect_items(v, shape, children);
    children.sort();
    return false;
  }
  if (v.empty() || !v.is_object()) return true;
  for (const Member& m : v.members()) {
    FieldSet parts;
    const bool leaf = collect(m.value, shape.member(m.name), parts);
    // Map keys exist only when set explicitly; struct fields always exist.
    const bool member = leaf || !shape.is_struct_field(m.name);
    if (member || !parts.empty()) children.append(field_step(m.name), member, std::move(parts));
  }
  children.sort();
  return false;
}

// Finds items by their step.
class ItemIndex {
 public:
  explicit ItemIndex(const std::vector<Item>& items) : items_(items), order_(items.size()) {
    for (std::size_t i = 0; i < order_.size(); ++i) order_[i] = i;
    std::stable_sort(order_.begin(), order_.end(),
                     [&](std::size_t a, std::size_t b) { return step(a) < step(b); });
  }
  static constexpr std::size_t npos = static_cast<std::size_t>(-1);
  std::size_t find(std::string_view wanted) const {
    const auto at = lower_bound(wanted);
    return at != order_.end() && step(*at) == wanted ? *at : npos;
  }
  bool is_duplicate(std::string_view wanted) const {
    const auto at = lower_bound(wanted);
    return order_.end() - at > 1 && step(*(at + 1)) == wanted;
  }

 private:
  std::string_view step(std::size_t i) const { return items_[i].step; }
  std::vector<std::size_t>::const_iterator lower_bound(std::string_view wanted) const {
    return std::lower_bound(order_.begin(), order_.end(), wanted,
                            [&](std::size_t i, std::string_view w) { return step(i) < w; });
  }
  const std::vector<Item>& items_;
  std::vector<std::size_t> order_;
};

// Merges two associative lists. Items only in the live list keep their relative position; items in
// both follow the configuration's order. The items are moved out of `live`.
class ListMerger {
 public:
  ListMerger(Value& live, const Value& config, const Shape& shape)
      : shape_(shape),
        values_(live.is_array() ? std::span(live.mutable_items()) : std::span<Value>()),
        live_(items_of(shape, live)),
        config_(items_of(shape, config)),
        live_index_(live_),
        config_index_(config_),
        taken_(config_.size()) {
    for (std::size_t i = 0; i < config_.size(); ++i) {
      if (live_index_.find(config_[i].step) != ItemIndex::npos) shared_.push_back(i);
    }
  }

  Value run() {
    std::size_t l = 0;
    std::size_t c = 0;
    while (l < live_.size() || c < config_.size()) {
      const std::size_t match_index =
          l < live_.size() ? config_index_.find(live_[l].step) : ItemIndex::npos;
      if (l < live_.size() && match_index == ItemIndex::npos) {
        out_.push_back(std::move(values_[l++]));
      } else if (l < live_.size() && c < config_.size() && match_index != c &&
                 is_later(match_index)) {
        ++l;  // merged later, in the configuration's order
      } else if (c < config_.size()) {
        if (l < live_.size() && (match_index == c || taken_[match_index])) ++l;
        take(c++);
      } else {
        ++l;
      }
    }
    return Value::array(std::move(out_));
  }

 private:
  // Returns true if another item common to both lists must come first.
  bool is_later(std::size_t match_index) const {
    return next_shared_ < shared_.size() && shared_[next_shared_] != match_index;
  }
  void take(std::size_t c) {
    const std::string_view step = config_[c].step;
    const std::size_t match_index = live_index_.find(step);
    Value& item = out_.emplace_back();
    if (match_index != ItemIndex::npos && !live_index_.is_duplicate(step))
      item = std::move(values_[match_index]);
    merge(item, *config_[c].value, shape_.item());
    taken_[c] = true;
    if (next_shared_ < shared_.size() && shared_[next_shared_] == c) ++next_shared_;
  }

  Shape shape_;
  std::span<Value> values_;  // of live_
  std::vector<Item> live_;
  std::vector<Item> config_;
  ItemIndex live_index_;
  ItemIndex config_index_;
  std::vector<bool> taken_;          // for each item of config_, whether it was merged
  std::vector<std::size_t> shared_;  // indexes of the items of config_ that are also in live_
  std::size_t next_shared_ = 0;
  std::vector<Value> out_;
};

}  // namespace

FieldSet fields_of(const Value& v, const Shape& shape) {
  FieldSet out;
  collect(v, shape, out);
  return out;
}

void merge(Value& live, const Value& config, const Shape& shape) {
  const bool two_objects = live.is_object() && (config.is_object() || config.is_null());
  if (!shape.is_granular() || live.empty() || (shape.kind == Kind::any && !two_objects)) {
    if (live.type() != config.type() || live != config) live = config;
    return;
  }
  if (config.empty()) return;  // existing fields belong to other managers
  if (shape.kind == Kind::list) {
    live = ListMerger(live, config, shape).run();
    return;
  }
  for (const Member& m : config.members()) {
    if (Value* slot = live.find(m.name)) {
      merge(*slot, m.value, shape.member(m.name));
    } else {
      live.set(m.name, m.value);
    }
  }
}

void remove(Value& v, const FieldSet& paths, const Shape& shape) {
  if (paths.empty() || !shape.is_granular()) return;
  // True when the part at `step` stays.
  const auto stays = [&](std::string_view step, Value& part, const Shape& inner) {
    const FieldSet::Node* found = paths.find(step);
    if (!found) return true;
    if (found->member) return false;
    remove(part, found->children, inner);
    return true;
  };
  if (v.is_object()) {
    keep_if(v.mutable_members(),
            [&](Member& m) { return stays(field_step(m.name), m.value, shape.member(m.name)); });
  } else if (v.is_array() && shape.kind == Kind::list) {
    const std::vector<Item> items = items_of(shape, v);
    auto item = items.begin();
    keep_if(v.mutable_items(),
            [&](Value& part) { return stays(item++->step, part, shape.item()); });
  }
}

namespace {

Shape shape_at(const Shape& shape, std::string_view step) {
  return step[0] == 'f' ? shape.member(step.substr(2)) : shape.item();
}

}  // namespace

void add_parents(FieldSet& set, const Shape& shape) {
  for (FieldSet::Node& n : set.mutable_nodes()) {
    if (n.children.empty()) continue;
    n.member |= n.step[0] == 'f' && shape.is_struct_field(n.step.substr(2));
    add_parents(n.children, shape_at(shape, n.step));
  }
}

void reconcile_with_schema(FieldSet& set, const Shape& shape) {
  for (FieldSet::Node& n : set.mutable_nodes()) {
    if (n.children.empty()) continue;
    const Shape inner = shape_at(shape, n.step);
    n.member |= inner.atomic;
    if (inner.atomic) n.children = {};
    reconcile_with_schema(n.children, inner);
  }
}

}  // namespace skiff::api
