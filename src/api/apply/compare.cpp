// Computes the fields that differ between two documents, for managedFields.
#include <algorithm>

#include "apply/typed.hpp"
#include "codec/struct_reader.hpp"
#include "codec/unset_field.hpp"

namespace skiff::api {
namespace {

const Value kNull;
const Value kEmptyObject = Value::object();
const Value kEmptyString = "";
const Value kZeroQuantity = "0";
const Value kZero = 0;
const Value kFalse = false;

// Returns the zero value that Go serializes for an omitted field, or null if there is none.
const Value* zero_value(const Field& f) {
  if (is_null_when_unset(f)) return &kNull;
  if (f.has_pointer) return nullptr;
  if (f.kind == Kind::object) return &kEmptyObject;
  if (f.kind == Kind::quantity) return &kZeroQuantity;
  if (f.kind == Kind::int_or_string) return &kZero;
  if (!f.always) return nullptr;
  switch (f.kind) {
    case Kind::string:
      return &kEmptyString;
    case Kind::boolean:
      return &kFalse;
    case Kind::int32:
    case Kind::int64:
    case Kind::number:
      return &kZero;
    default:
      return &kNull;
  }
}

std::vector<const Member*> sorted_members(const Value* v) {
  std::vector<const Member*> out;
  if (!v) return out;
  out.reserve(v->size());
  for (const Member& m : v->members()) out.push_back(&m);
  const auto by_name = [](const Member* a, const Member* b) {
    return std::string_view(a->name) < std::string_view(b->name);
  };
  if (!std::is_sorted(out.begin(), out.end(), by_name)) std::sort(out.begin(), out.end(), by_name);
  return out;
}

bool is_absent_or_empty(const Value* v) { return !v || v->size() == 0; }

// The difference at one path: the node itself may be changed or removed, and so may its children.
struct NodeDifference {
  bool changed = false;
  bool removed = false;
  Difference children;
};

NodeDifference diff(const Value* before, const Value* after, const Shape& shape);

// Merges the result for the child at `step` into its parent's difference.
void record_child(Difference& out, Name&& step, NodeDifference&& node) {
  const bool removed = node.removed || !node.children.removed.empty();
  if (removed) out.removed.append(step, node.removed, std::move(node.children.removed));
  if (node.changed || !node.children.changed.empty()) {
    out.changed.append(std::move(step), node.changed, std::move(node.children.changed));
  }
}

void record_field(Difference& out, std::string_view name, NodeDifference&& node) {
  if (!node.changed && !node.removed && node.children.empty()) return;
  record_child(out, field_step(name), std::move(node));
}

void diff_fields(const Value* before, const Value* after, const Type& type, Difference& out) {
  const bool had_object = before && before->is_object(), has_object = after && after->is_object();
  StructReader old_side(before, type);
  StructReader new_side(after, type);
  for (const Field& f : type.fields) {
    const Value* b = old_side.next(f);
    const Value* a = new_side.next(f);
    if (!b && !a && had_object == has_object) continue;
    if (!b && had_object) b = zero_value(f);
    if (!a && has_object) a = zero_value(f);
    if (b != a) record_field(out, f.name, diff(b, a, Shape::of(f)));
  }
}

void diff_members(const Value* before, const Value* after, const Shape& shape, Difference& out) {
  const auto old_side = sorted_members(before);
  const auto new_side = sorted_members(after);
  for (std::size_t b = 0, a = 0; b < old_side.size() || a < new_side.size();) {
    int order = 0;
    if (b == old_side.size()) {
      order = 1;
    } else if (a == new_side.size()) {
      order = -1;
    } else {
      order = std::string_view(old_side[b]->name).compare(new_side[a]->name);
    }
    const std::string_view name = order <= 0 ? old_side[b]->name : new_side[a]->name;
    const Value* old = order <= 0 ? &old_side[b++]->value : nullptr;
    const Value* now = order >= 0 ? &new_side[a++]->value : nullptr;
    record_field(out, name, diff(old, now, shape.member(name)));
  }
}

// Live objects may contain items with duplicate keys, which are treated as one.
NodeDifference diff_item(std::span<const Item> before, std::span<const Item> after,
                         const Shape& shape) {
  const Value* old_side = before.empty() ? nullptr : before.front().value;
  const Value* new_side = after.empty() ? nullptr : after.front().value;
  if (before.size() <= 1 && after.size() <= 1) return diff(old_side, new_side, shape);
  NodeDifference node;
  if (before.size() > 1 && after.size() > 1) {
    node.changed = !std::equal(before.begin(), before.end(), after.begin(), after.end(),
                               [](const Item& b, const Item& a) { return *b.value == *a.value; });
  } else if (before.size() > 1) {
    if (new_side) node = diff(nullptr, new_side, shape);
    node.removed = true;
  } else {
    if (old_side) node = diff(old_side, nullptr, shape);
    node.changed = true;
  }
  return node;
}

void diff_items(const Value* before, const Value* after, const Shape& shape, Difference& out) {
  const std::vector<Item> old_side = sorted_items_of(shape, before ? *before : kNull);
  const std::vector<Item> new_side = sorted_items_of(shape, after ? *after : kNull);
  const auto matching_prefix = [](std::span<const Item> items, std::string_view step) {
    std::size_t n = 0;
    while (n < items.size() && items[n].step == step) ++n;
    return items.first(n);
  };
  for (std::span<const Item> b = old_side, a = new_side; !b.empty() || !a.empty();) {
    const bool old = a.empty() || (!b.empty() && std::string_view(b.front().step) <=
                                                     std::string_view(a.front().step));
    Name step = old ? b.front().step : a.front().step;
    const auto from = matching_prefix(b, step);
    const auto to = matching_prefix(a, step);
    b = b.subspan(from.size());
    a = a.subspan(to.size());
    NodeDifference node = diff_item(from, to, shape.item());
    record_child(out, std::move(step), std::move(node));
  }
}

NodeDifference diff(const Value* before, const Value* after, const Shape& shape) {
  NodeDifference node;
  if (before && after && *before == *after) return node;
  const auto may_be_object = [](const Value* v) { return !v || v->is_null() || v->is_object(); };
  const bool mixed = shape.kind == Kind::any && !(may_be_object(before) && may_be_object(after));
  // Two empty containers are compared as leaves, because `{}` differs from null.
  if (!shape.is_granular() || mixed || (is_absent_or_empty(before) && is_absent_or_empty(after))) {
    node.changed = after != nullptr;
    node.removed = after == nullptr;
    if (!mixed || !shape.is_granular()) return node;
  }
  Difference& children = node.children;
  if (shape.kind == Kind::object && !shape.schema) {
    diff_fields(before, after, *shape.type, children);
  } else if (shape.kind == Kind::list) {
    diff_items(before, after, shape, children);
  } else {
    diff_members(before, after, shape, children);
  }
  children.changed.sort();
  children.removed.sort();
  node.changed = node.changed || !before;
  node.removed = node.removed || !after;
  return node;
}

}  // namespace

Difference compare(const Value& before, const Value& after, const Shape& shape) {
  NodeDifference node = diff(&before, &after, shape);
  return std::move(node.children);
}

}  // namespace skiff::api
