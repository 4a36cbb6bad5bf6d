// Computes the fields that differ between two documents, for managedFields.
#include <algorithm>

#include "apply/typed.hpp"

namespace skiff::api {
namespace {

const Value kNull;
const Value kEmptyObject = Value::object();
const Value kEmptyString = "";
const Value kZeroQuantity = "0";
const Value kZero = 0;
const Value kFalse = false;

// Returns the zero value that Go serializes for an omitted field, or null if there is none.
const Value* implied(const Field& f) {
  if (f.has_pointer) return f.always ? &kNull : nullptr;
  if (f.kind == Kind::object) return &kEmptyObject;
  if (f.kind == Kind::quantity) return &kZeroQuantity;
  if (f.kind == Kind::int_or_string) return &kZero;
  // Go encodes an unset time as null, except for this field.
  const bool is_time = f.kind == Kind::time || f.kind == Kind::micro_time;
  if (is_time) return f.name == "creationTimestamp" ? nullptr : &kNull;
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

// Walks along a struct's members beside its fields: documents mostly come in the schema's order.
class StructReader {
 public:
  StructReader(const Value* v, const Type& type) : object_(v && v->is_object() ? v : nullptr) {
    if (!object_) return;
    members_ = object_->members();
    std::size_t at = 0;
    for (const Field& f : type.fields) {
      if (at < members_.size() && members_[at].name == f.name) ++at;
    }
    in_order_ = at == members_.size();
  }

  const Value* next(const Field& f) {
    if (!object_) return nullptr;
    if (at_ < members_.size() && members_[at_].name == f.name) return &members_[at_++].value;
    const Value* found = in_order_ ? nullptr : object_->find(f.name);
    return found ? found : implied(f);
  }

 private:
  const Value* object_;
  std::span<const Member> members_;
  std::size_t at_ = 0;
  bool in_order_ = true;
};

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
struct Mark {
  bool changed = false;
  bool removed = false;
  Difference below;
};

Mark differ(const Value* before, const Value* after, const Shape& shape);

// Merges the result for the child at `step` into its parent's difference.
void record_child(Difference& out, Name step, Mark mark) {
  const bool removed = mark.removed || !mark.below.removed.empty();
  if (removed) out.removed.append(step, mark.removed, std::move(mark.below.removed));
  if (mark.changed || !mark.below.changed.empty()) {
    out.changed.append(std::move(step), mark.changed, std::move(mark.below.changed));
  }
}

void record_field(Difference& out, std::string_view name, Mark mark) {
  if (!mark.changed && !mark.removed && mark.below.empty()) return;
  record_child(out, field_step(name), std::move(mark));
}

void differ_in_fields(const Value* before, const Value* after, const Type& type, Difference& out) {
  StructReader was(before, type);
  StructReader is(after, type);
  for (const Field& f : type.fields) {
    const Value* b = was.next(f);
    const Value* a = is.next(f);
    if (b != a) record_field(out, f.name, differ(b, a, Shape::of(f)));
  }
}

void differ_in_members(const Value* before, const Value* after, const Shape& shape,
                       Difference& out) {
  const auto was = sorted_members(before);
  const auto is = sorted_members(after);
  for (std::size_t b = 0, a = 0; b < was.size() || a < is.size();) {
    int order = 0;
    if (b == was.size()) {
      order = 1;
    } else if (a == is.size()) {
      order = -1;
    } else {
      order = std::string_view(was[b]->name).compare(is[a]->name);
    }
    const std::string_view name = order <= 0 ? was[b]->name : is[a]->name;
    const Value* old = order <= 0 ? &was[b++]->value : nullptr;
    const Value* now = order >= 0 ? &is[a++]->value : nullptr;
    record_field(out, name, differ(old, now, shape.member(name)));
  }
}

// Live objects may contain items with duplicate keys, which are treated as one.
Mark differ_in_item(std::span<const Item> before, std::span<const Item> after, const Shape& shape) {
  const Value* was = before.empty() ? nullptr : before.front().value;
  const Value* is = after.empty() ? nullptr : after.front().value;
  if (before.size() <= 1 && after.size() <= 1) return differ(was, is, shape);
  Mark mark;
  if (before.size() > 1 && after.size() > 1) {
    mark.changed = !std::equal(before.begin(), before.end(), after.begin(), after.end(),
                               [](const Item& b, const Item& a) { return *b.value == *a.value; });
  } else if (before.size() > 1) {
    if (is) mark = differ(nullptr, is, shape);
    mark.removed = true;
  } else {
    if (was) mark = differ(was, nullptr, shape);
    mark.changed = true;
  }
  return mark;
}

void differ_in_items(const Value* before, const Value* after, const Shape& shape, Difference& out) {
  const auto sorted = [&](const Value* v) {
    std::vector<Item> items = v ? items_of(shape, *v) : std::vector<Item>();
    std::stable_sort(items.begin(), items.end(), [](const Item& a, const Item& b) {
      return std::string_view(a.step) < std::string_view(b.step);
    });
    return items;
  };
  const std::vector<Item> was = sorted(before);
  const std::vector<Item> is = sorted(after);
  const auto run = [](std::span<const Item> items, std::string_view step) {
    std::size_t n = 0;
    while (n < items.size() && items[n].step == step) ++n;
    return items.first(n);
  };
  for (std::span<const Item> b = was, a = is; !b.empty() || !a.empty();) {
    const bool old = a.empty() || (!b.empty() && std::string_view(b.front().step) <=
                                                     std::string_view(a.front().step));
    const Name step = old ? b.front().step : a.front().step;
    const auto from = run(b, step);
    const auto to = run(a, step);
    b = b.subspan(from.size());
    a = a.subspan(to.size());
    Mark mark = differ_in_item(from, to, shape.item());
    record_child(out, step, std::move(mark));
  }
}

Mark differ(const Value* before, const Value* after, const Shape& shape) {
  Mark mark;
  if (before && after && *before == *after) return mark;
  const auto may_be_object = [](const Value* v) { return !v || v->is_null() || v->is_object(); };
  const bool mixed = shape.kind == Kind::any && !(may_be_object(before) && may_be_object(after));
  // Two empty containers are compared as leaves, because `{}` differs from null.
  if (!shape.has_parts() || mixed || (is_absent_or_empty(before) && is_absent_or_empty(after))) {
    mark.changed = after != nullptr;
    mark.removed = after == nullptr;
    if (!mixed || !shape.has_parts()) return mark;
  }
  Difference& below = mark.below;
  if (shape.kind == Kind::object && !shape.schema) {
    differ_in_fields(before, after, *shape.type, below);
  } else if (shape.kind == Kind::list) {
    differ_in_items(before, after, shape, below);
  } else {
    differ_in_members(before, after, shape, below);
  }
  below.changed.sort();
  below.removed.sort();
  mark.changed = mark.changed || !before;
  mark.removed = mark.removed || !after;
  return mark;
}

}  // namespace

Difference compare(const Value& before, const Value& after, const Shape& shape) {
  Mark mark = differ(&before, &after, shape);
  return std::move(mark.below);
}

}  // namespace skiff::api
