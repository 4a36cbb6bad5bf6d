// The JSON document type.
#include "skiff/api/value.hpp"

#include <algorithm>
#include <atomic>
#include <cmath>
#include <set>
#include <stdexcept>

#include "json_index.hpp"
#include "same_name.hpp"
#include "skiff/api/sharing.hpp"
#include "skiff/lib/base/step_limit.hpp"

namespace skiff::api {
namespace {

// Up to this depth, documents are released by plain recursion.
constexpr unsigned kReleaseDepth = 200;

// The heap memory of one value without that of its children, for the StepLimit. Nearly every
// long computation on documents builds values, so charging them also lets it be ended in time.
constexpr std::size_t kAllocation = 48;
std::size_t own_bytes(std::string_view text) { return kAllocation + text.size(); }
std::size_t own_bytes(std::span<const Value> items) {
  return kAllocation + items.size() * sizeof(Value);
}
std::size_t own_bytes(std::span<const Member> members) {
  std::size_t bytes = kAllocation + members.size() * sizeof(Member);
  for (const Member& m : members) bytes += m.name.size();
  return bytes;
}

// Constant-initialized and never destroyed, so it needs no guard.
constinit const union SharedNull {
  Value value;
  ~SharedNull() {}
} kSharedNull{};

}  // namespace

// Concurrent readers may each build the index; the first to finish publishes it. Only non-const
// operations, which have exclusive access, change or delete a published index.
struct Value::Members : std::vector<Member> {
  // Positions ordered by name. Unlike a hash table, a tree cannot be degraded by chosen keys.
  struct ByName {
    using is_transparent = void;
    std::string_view name(std::size_t position) const { return (*members)[position].name; }
    std::string_view name(std::string_view key) const { return key; }
    bool operator()(auto a, auto b) const { return name(a) < name(b); }
    const std::vector<Member>* members;
  };
  using Index = std::set<std::size_t, ByName>;
  static constexpr std::size_t kMaxUnindexed = 128;
  static constexpr std::size_t kFirstCapacity = 4;   // saves most objects two reallocations
  static constexpr unsigned kScansBeforeIndex = 64;  // roughly the cost of building it

  explicit Members(std::vector<Member> members) : vector(std::move(members)) {}
  ~Members() {
    delete index.load(std::memory_order_relaxed);
    if (origin != nullptr) origin->release();
  }
  static Members& of(const Value& object) {
    return static_cast<Members&>(*object.rep_.data.object);
  }

  [[gnu::noinline]] const Index* usable_index() const {
    if (size() <= kMaxUnindexed) return nullptr;
    Index* current = index.load(std::memory_order_acquire);
    if (current == nullptr) {
      if (scans.fetch_add(1, std::memory_order_relaxed) < kScansBeforeIndex) return nullptr;
      auto built = std::make_unique<Index>(ByName{this});
      for (std::size_t i = 0; i < size(); ++i) built->insert(built->end(), i);
      if (index.compare_exchange_strong(current, built.get())) current = built.release();
    }
    // The sizes differ if a caller kept the reference from mutable_members() for too long.
    return current->size() == size() ? current : nullptr;
  }

  Value& append(std::string_view key) {
    StepLimit::charge(sizeof(Member) + key.size());
    if (capacity() == 0) reserve(kFirstCapacity);
    push_back({Name(key), Value()});
    if (Index* current = index.load(std::memory_order_relaxed)) {
      if (current->size() + 1 == size()) {
        current->insert(size() - 1);
      } else {
        drop_index();
      }
    }
    return back().value;
  }

  void drop_index() {
    delete index.load(std::memory_order_relaxed);
    index.store(nullptr, std::memory_order_relaxed);
    scans.store(0, std::memory_order_relaxed);
  }

  // Must precede every non-const access to the members of an object. Charges no StepLimit: the
  // result is never larger than its source, and find() must not throw.
  static void unshare(Value& value) {
    if (!is_shared(value)) return;
    Members* own = sharing_copy(value);
    own->origin = &JsonIndex::of(value);  // takes over the reference
    value.rep_ = {.type = Type::object, .data{.object = own}};
  }

  static Members* sharing_copy(const Value& object) {
    std::vector<Member> members;
    members.reserve(object.size());
    for (const Member& m : object.members()) members.push_back({m.name, share(m.value)});
    return new Members(std::move(members));
  }

  mutable std::atomic<Index*> index = nullptr;
  mutable std::atomic<unsigned> scans = 0;
  const JsonIndex* origin = nullptr;  // keeps what was read before unshare() valid
};

// Outside an index, a borrowed object holds a reference to it, and arrays are never borrowed.
Value share(const Value& value) {
  Value out;
  if (value.is_string()) {
    new (&out.string_) String(value.string_);
  } else if (value.is_array()) {
    auto items = std::make_unique<std::vector<Value>>();
    items->reserve(value.size());
    for (const Value& item : value.items()) items->push_back(share(item));
    out.rep_ = {.type = Value::Type::array, .data{.array = items.release()}};
  } else if (value.is_object() && !is_shared(value)) {
    out.rep_ = {.type = Value::Type::object, .data{.object = Value::Members::sharing_copy(value)}};
  } else {
    if (value.is_object()) JsonIndex::of(value).retain();
    out.rep_ = value.rep_;
  }
  return out;
}

bool is_shared(const Value& value) noexcept { return value.is_object() && value.rep_.borrowed; }

Value next_version(const Value& root) {
  Value next = share(root);
  if (Value* metadata = next.find("metadata"); metadata && metadata->is_object())
    metadata->mutable_members();
  return next;
}

String::String(std::string_view text) {
  if (text.empty()) return;
  if (!std::in_range<std::uint32_t>(text.size())) throw std::length_error("string is too long");
  char* copy = new char[text.size()];
  size_ = static_cast<std::uint32_t>(text.copy(copy, text.size()));
  data_ = copy;
  borrowed_ = false;
}

String::operator std::string() const { return std::string(view()); }

Value::Value(std::string_view s) : Value() {
  StepLimit::charge(own_bytes(s));
  new (&string_) String(s);
}

Value::Value(const Value& other) : Value() {
  switch (other.rep_.type) {
    case Type::string:
      StepLimit::charge(own_bytes(other.string_));
      new (&string_) String(other.string_);
      break;
    case Type::array:
      StepLimit::charge(own_bytes(other.items()));
      rep_.data.array = new std::vector<Value>(other.items().begin(), other.items().end());
      break;
    case Type::object:
      StepLimit::charge(own_bytes(other.members()));
      rep_.data.object = new Members(std::vector(other.members().begin(), other.members().end()));
      break;
    default:
      rep_.data = other.rep_.data;
  }
  rep_.type = other.rep_.type;
}

Value Value::array(std::vector<Value> items) {
  StepLimit::charge(own_bytes(items));
  Value v;
  v.rep_.data.array = new std::vector<Value>(std::move(items));
  v.rep_.type = Type::array;
  return v;
}

Value Value::object(std::vector<Member> members) {
  StepLimit::charge(own_bytes(members));
  Value v;
  v.rep_.data.object = new Members(std::move(members));
  v.rep_.type = Type::object;
  return v;
}

Value Value::array(std::initializer_list<Element> items) {
  std::vector<Value> out;
  out.reserve(items.size());
  for (const Element& item : items) out.push_back(std::move(item.value));
  return array(std::move(out));
}

Value Value::object(std::initializer_list<Entry> members) {
  std::vector<Member> out;
  out.reserve(members.size());
  for (const Entry& m : members) out.push_back({Name(m.name), std::move(m.value)});
  return object(std::move(out));
}

// Containers are released level by level here rather than by the destructors of the vectors, so
// that depth is known and a hostile document cannot overflow the stack.
void Value::release(unsigned level) noexcept {
  if (is_shared(*this)) JsonIndex::of(*this).release();
  const Type type = rep_.type;
  rep_.type = Type::null;
  if (type == Type::string) {
    StepLimit::refund(own_bytes(string_));
    if (!rep_.borrowed) delete[] rep_.data.chars;
  } else if (!rep_.borrowed) {
    if (level == kReleaseDepth) {
      rep_.type = type;
      release_deep();
      return;
    }
    if (type == Type::array) {
      for (Value& v : *rep_.data.array) {
        if (v.rep_.type >= Type::string) v.release(level + 1);
      }
      StepLimit::refund(own_bytes(*rep_.data.array));
      delete rep_.data.array;
    } else {
      for (Member& m : *rep_.data.object) {
        if (m.value.rep_.type >= Type::string) m.value.release(level + 1);
      }
      StepLimit::refund(own_bytes(*rep_.data.object));
      delete &Members::of(*this);
    }
  }
}

void Value::release_deep() noexcept {
  std::vector<Value> pending;
  pending.push_back(std::move(*this));
  while (!pending.empty()) {
    Value v = std::move(pending.back());
    pending.pop_back();
    if (v.rep_.type == Type::array) {
      for (Value& child : *v.rep_.data.array) {
        if (child.rep_.type > Type::string) pending.push_back(std::move(child));
      }
    } else if (!is_shared(v)) {
      for (Member& m : *v.rep_.data.object) {
        if (m.value.rep_.type > Type::string) pending.push_back(std::move(m.value));
      }
    }
  }
}

double Value::as_double(double fallback) const noexcept {
  if (rep_.type == Type::number) return rep_.data.number;
  return is_int() ? static_cast<double>(rep_.data.integer) : fallback;
}

std::string_view Value::as_string_or(std::string_view fallback) const noexcept {
  // Go programs, which write most of what is read here, use the empty string for "not set".
  return is_string() && !string_.empty() ? std::string_view(string_) : fallback;
}

std::vector<Value>& Value::mutable_items() {
  if (is_null()) *this = array();
  SKIFF_ENSURE(is_array(), "items of a value that is not an array");
  return *rep_.data.array;
}

Value& Value::push_back(Value v) {
  StepLimit::charge(sizeof(Value));
  return mutable_items().emplace_back(std::move(v));
}

std::vector<Member>& Value::mutable_members() {
  if (is_null()) *this = object();
  SKIFF_ENSURE(is_object(), "members of a value that is not an object");
  Members::unshare(*this);
  Members::of(*this).drop_index();
  return *rep_.data.object;
}

const Value* Value::find(std::string_view key) const noexcept {
  const std::span<const Member> all = members();
  if (all.size() > JsonIndex::kMaxUnsorted) [[unlikely]] {
    if (rep_.borrowed) return JsonIndex::find_sorted(all, key);
    if (const Members::Index* sorted = Members::of(*this).usable_index()) {
      const auto it = sorted->find(key);
      return it == sorted->end() ? nullptr : &all[*it].value;
    }
  }
  for (const Member& m : all) {
    if (same_name(m.name, key)) return &m.value;
  }
  return nullptr;
}

Value* Value::find(std::string_view key) noexcept {
  Members::unshare(*this);
  return const_cast<Value*>(std::as_const(*this).find(key));
}

const Value& Value::operator[](std::string_view key) const noexcept {
  const Value* found = find(key);
  return found != nullptr ? *found : kSharedNull.value;
}

const Value& Value::operator[](std::size_t index) const noexcept {
  const std::span<const Value> all = items();
  return index < all.size() ? all[index] : kSharedNull.value;
}

Value& Value::set(std::string_view key, Value v) {
  Value& slot = member(key);
  slot = std::move(v);
  return slot;
}

Value& Value::member(std::string_view key) {
  if (Value* found = find(key)) return *found;
  if (!is_object()) mutable_members();  // converts null and rejects other types
  return Members::of(*this).append(key);
}

bool Value::erase(std::string_view key) {
  if (!has(key)) return false;
  return std::erase_if(mutable_members(), [&](const Member& m) { return m.name == key; }) > 0;
}

std::size_t Value::size() const noexcept { return is_array() ? items().size() : members().size(); }

std::size_t Value::footprint() const {
  std::size_t bytes = 0;
  std::vector<const Value*> pending;
  const auto visit = [&](const Value& v) {
    bytes += sizeof(Value) + (v.rep_.type >= Type::string ? kAllocation : 0) + v.as_string().size();
    if (!v.empty()) pending.push_back(&v);
  };
  visit(*this);
  while (!pending.empty()) {
    const Value* v = pending.back();
    pending.pop_back();
    for (const Value& child : v->items()) visit(child);
    for (const Member& m : v->members()) {
      bytes += sizeof(Name) + m.name.size();
      visit(m.value);
    }
  }
  return bytes;
}

std::size_t Value::depth() const noexcept {
  std::size_t deepest = 0;
  std::vector<std::pair<const Value*, std::size_t>> pending{{this, 0}};
  while (!pending.empty()) {
    const auto [v, above] = pending.back();
    pending.pop_back();
    if (v->rep_.type <= Type::string) continue;
    deepest = std::max(deepest, above + 1);
    for (const Value& child : v->items()) {
      if (child.rep_.type > Type::string) pending.emplace_back(&child, above + 1);
    }
    for (const Member& m : v->members()) {
      if (m.value.rep_.type > Type::string) pending.emplace_back(&m.value, above + 1);
    }
  }
  return deepest;
}

namespace {

bool numbers_equal(const Value& a, const Value& b) noexcept {
  if (a.is_int() && b.is_int()) return a.as_int() == b.as_int();
  return a.as_double() == b.as_double();
}

using Pairs = std::vector<std::pair<const Value*, const Value*>>;

// Compares by recursion, which needs no memory, down to a depth that the stack can hold. The pairs
// that remain to be compared are added to `pairs`.
bool equal_so_far(const Value& a, const Value& b, Pairs& pairs, unsigned level) {
  constexpr unsigned kMaxLevel = 32;
  if (level == kMaxLevel) {
    pairs.emplace_back(&a, &b);
    return true;
  }
  if (a.is_number()) return b.is_number() && numbers_equal(a, b);
  if (a.type() != b.type()) return false;
  switch (a.type()) {
    case Value::Type::boolean:
      return a.as_bool() == b.as_bool();
    case Value::Type::string:
      return a.as_string() == b.as_string();
    case Value::Type::array: {
      const std::span<const Value> x = a.items(), y = b.items();
      if (x.size() != y.size()) return false;
      if (x.data() == y.data()) return true;  // shared
      for (std::size_t i = 0; i < x.size(); ++i) {
        if (!equal_so_far(x[i], y[i], pairs, level + 1)) return false;
      }
      return true;
    }
    case Value::Type::object: {
      const std::span<const Member> x = a.members(), y = b.members();
      if (x.size() != y.size()) return false;
      if (x.data() == y.data()) return true;  // shared
      for (std::size_t i = 0; i < x.size(); ++i) {
        const Value* other = same_name(x[i].name, y[i].name) ? &y[i].value : b.find(x[i].name);
        if (other == nullptr || !equal_so_far(x[i].value, *other, pairs, level + 1)) return false;
      }
      return true;
    }
    default:
      return true;
  }
}

}  // namespace

bool Value::operator==(const Value& other) const noexcept {
  Pairs pairs;
  if (!equal_so_far(*this, other, pairs, 0)) return false;
  while (!pairs.empty()) {
    const auto [a, b] = pairs.back();
    pairs.pop_back();
    if (!equal_so_far(*a, *b, pairs, 0)) return false;
  }
  return true;
}

std::string_view json_type(const Value& v) {
  switch (v.type()) {
    case Value::Type::null:
      return "null";
    case Value::Type::boolean:
      return "boolean";
    case Value::Type::integer:
      return "integer";
    case Value::Type::number:
      return "number";
    case Value::Type::string:
      return "string";
    case Value::Type::array:
      return "array";
    case Value::Type::object:
      return "object";
  }
  return "";
}

}  // namespace skiff::api
