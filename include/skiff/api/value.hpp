// Documents: a JSON value that is easy to read and to build. Object members keep their order;
// lookups in small objects are linear, and large objects are indexed when searched repeatedly.
#pragma once

#include <concepts>
#include <cstdint>
#include <functional>
#include <initializer_list>
#include <span>
#include <string>
#include <string_view>
#include <type_traits>
#include <utility>
#include <vector>

#include "skiff/api/string.hpp"
#include "skiff/lib/base/lifetime.hpp"
#include "skiff/lib/base/result.hpp"

namespace skiff::api {

class JsonIndex;
struct Member;

// An object member's name: a std::string_view that owns its characters. Names that are common in
// Kubernetes documents ("metadata", "name", ...) are interned, so they need no allocation and have
// static lifetime. A view of any other name ends with it. Never change one through a
// std::string_view&.
class Name : public std::string_view {
 public:
  Name() noexcept = default;
  Name(std::string_view text);                                     // NOLINT
  Name(const char* text) : Name(std::string_view(text)) {}         // NOLINT
  Name(const std::string& text) : Name(std::string_view(text)) {}  // NOLINT
  Name(const String& text) : Name(text.view()) {}                  // NOLINT
  Name(const Name& other);
  Name(Name&& other) noexcept : std::string_view(other) { other.forget(); }
  Name& operator=(Name other) noexcept {
    swap(other);
    return *this;
  }
  ~Name() {
    if (data() != nullptr && !interned()) delete[] data();
  }
  operator std::string() const { return std::string(data(), size()); }  // NOLINT
  void swap(Name& other) noexcept { std::string_view::swap(other); }
  // Interned names hold no character that JSON escapes.
  bool interned() const noexcept {
    return std::less_equal<>()(pool_begin_, data()) && std::less<>()(data(), pool_end_);
  }

 private:
  friend class JsonIndex;
  // The view must keep covering the allocation that the destructor frees.
  using std::string_view::remove_prefix;
  using std::string_view::remove_suffix;

  static std::string_view intern(std::string_view text) noexcept;  // `text`, if it is not common
  void own();
  void forget() noexcept { static_cast<std::string_view&>(*this) = std::string_view(); }
  static const char* const pool_begin_;
  static const char* const pool_end_;
};

// A mutable document, 16 bytes. Copies are deep. Not thread-safe; a const Value may be read
// concurrently. Destruction and comparison of documents of any depth are safe.
class Value {
 public:
  using Type = ValueType;
  struct Element;  // initializer list element for array() and object(); moved, not copied
  struct Entry;

  constexpr Value() noexcept : rep_{} {}
  Value(std::nullptr_t) noexcept : Value() {}  // NOLINT
  template <std::same_as<bool> T>
  Value(T b) noexcept : rep_{.type = Type::boolean, .data{.boolean = b}} {}  // NOLINT
  template <std::integral T>
  requires(!std::same_as<T, bool>) Value(T v)
  noexcept;  // NOLINT: beyond int64 becomes a number
  Value(double v) noexcept : rep_{.type = Type::number, .data{.number = v}} {}  // NOLINT
  Value(const char* s) : Value(std::string_view(s)) {}                          // NOLINT
  Value(std::string_view s);                                                    // NOLINT
  Value(const std::string& s) : Value(std::string_view(s)) {}                   // NOLINT
  Value(const String& s) : Value(s.view()) {}                                   // NOLINT
  Value(const Name& s) : Value(static_cast<std::string_view>(s)) {}             // NOLINT
  Value(const Value& other);
  Value(Value&& other) noexcept : rep_{} { swap(other); }
  Value& operator=(const Value& other) {
    Value copy(other);
    swap(copy);
    return *this;
  }
  Value& operator=(Value&& other) noexcept {  // `other` may be a part of *this
    Value taken(std::move(other));
    swap(taken);
    return *this;
  }
  ~Value() {
    if (rep_.type >= Type::string) release();
  }
  void swap(Value& other) noexcept {
    const Rep mine = rep_;
    rep_ = other.rep_;
    other.rep_ = mine;
  }

  static Value array(std::initializer_list<Element> items = {});
  static Value object(std::initializer_list<Entry> members = {});
  static Value array(std::vector<Value> items);
  static Value object(std::vector<Member> members);  // names must be unique

  Type type() const noexcept { return rep_.type; }
  bool is_null() const noexcept { return type() == Type::null; }
  bool is_bool() const noexcept { return type() == Type::boolean; }
  bool is_int() const noexcept { return type() == Type::integer; }
  bool is_number() const noexcept { return is_int() || type() == Type::number; }
  bool is_string() const noexcept { return type() == Type::string; }
  bool is_array() const noexcept { return type() == Type::array; }
  bool is_object() const noexcept { return type() == Type::object; }

  // Reading: the fallback is returned for a value of another type. as_double() also converts
  // integers. as_string_or() also returns the fallback for "", which Go clients write for "unset".
  bool as_bool(bool fallback = false) const noexcept {
    return is_bool() ? rep_.data.boolean : fallback;
  }
  std::int64_t as_int(std::int64_t fallback = 0) const noexcept {
    return is_int() ? rep_.data.integer : fallback;
  }
  double as_double(double fallback = 0) const noexcept;
  const String& as_string() const noexcept SKIFF_LIFETIMEBOUND {
    return is_string() ? string_ : kNoString;
  }
  std::string_view as_string_or(std::string_view fallback SKIFF_LIFETIMEBOUND) const noexcept
      SKIFF_LIFETIMEBOUND;

  // Arrays. items() is empty for another type. mutable_items() turns null into an array.
  std::span<const Value> items() const noexcept SKIFF_LIFETIMEBOUND;
  std::vector<Value>& mutable_items() SKIFF_LIFETIMEBOUND;
  // Turns null into an array. Returns the new element.
  Value& push_back(Value v) SKIFF_LIFETIMEBOUND;

  // Objects. members() is empty for another type.
  std::span<const Member> members() const noexcept SKIFF_LIFETIMEBOUND;
  // Turns null into an object and discards the lookup index. After a lookup by key, call it again
  // before adding, removing, renaming or reordering members.
  std::vector<Member>& mutable_members() SKIFF_LIFETIMEBOUND;
  // Null when absent or not an object.
  const Value* find(std::string_view key) const noexcept SKIFF_LIFETIMEBOUND;
  Value* find(std::string_view key) noexcept SKIFF_LIFETIMEBOUND;
  bool has(std::string_view key) const noexcept { return find(key) != nullptr; }
  // The member, or a shared null: so chains like v["spec"]["replicas"].as_int() are always safe.
  const Value& operator[](std::string_view key) const noexcept SKIFF_LIFETIMEBOUND;
  // Inlined even in cold modules, so that the length of a literal is a constant.
  [[gnu::always_inline]] const Value& operator[](const char* key) const noexcept
      SKIFF_LIFETIMEBOUND {
    return (*this)[std::string_view(key)];
  }
  const Value& operator[](std::size_t index) const noexcept SKIFF_LIFETIMEBOUND;  // element or null
  // Inserts or replaces; turns null into an object. Returns the member.
  Value& set(std::string_view key, Value v) SKIFF_LIFETIMEBOUND;
  // The member, inserted as null when absent: v.member("metadata").member("labels").set("a", "b").
  Value& member(std::string_view key) SKIFF_LIFETIMEBOUND;
  bool erase(std::string_view key);
  std::size_t size() const noexcept;  // elements or members; 0 otherwise
  bool empty() const noexcept { return size() == 0; }

  // Levels of arrays and objects: 0 for a scalar.
  std::size_t depth() const noexcept;
  // Approximate bytes of memory that a copy needs. Visits the whole document.
  std::size_t footprint() const;

  // Deep equality; objects regardless of member order, 1 equals 1.0.
  bool operator==(const Value& other) const noexcept;

 private:
  friend class JsonIndex;
  friend Value share(const Value& value);
  friend bool is_shared(const Value& value) noexcept;
  struct Members;
  struct Deferred;
  static constexpr String kNoString{};
  static constexpr std::uint32_t kDeferred = UINT32_MAX;  // as a size
  union Data {
    bool boolean;
    std::int64_t integer;
    double number;
    const char* chars;
    std::vector<Value>* array;
    std::vector<Member>* object;  // a Members
    // If borrowed:
    const Value* items;
    const Member* members;
    const Deferred* deferred;
  };
  struct Rep {
    Type type = Type::null;
    bool borrowed = false;  // `data` belongs to a JsonIndex, or is static
    std::uint32_t size = 0;
    Data data{.integer = 0};
  };
  // For a borrowed array or object.
  const Value& indexed() const noexcept { return rep_.size == kDeferred ? expanded() : *this; }
  const Value& expanded() const noexcept;
  void release(unsigned level = 0) noexcept;
  void release_deep() noexcept;

  // Both have the same layout. GCC and Clang allow a string to be read and written as `rep_`, but
  // only through the union: never bind a reference to `rep_` or its members.
  union {
    Rep rep_;
    String string_;
  };
};

struct Member {
  Name name;
  Value value;
};

inline std::span<const Value> Value::items() const noexcept SKIFF_LIFETIMEBOUND {
  if (!is_array()) return {};
  if (!rep_.borrowed) return *rep_.data.array;
  const Value& v = indexed();
  return {v.rep_.data.items, v.rep_.size};
}

inline std::span<const Member> Value::members() const noexcept SKIFF_LIFETIMEBOUND {
  if (!is_object()) return {};
  if (!rep_.borrowed) return *rep_.data.object;
  const Value& v = indexed();
  return {v.rep_.data.members, v.rep_.size};
}

struct Value::Element {
  template <class T>
  requires std::constructible_from<Value, T&&> &&
      (!std::same_as<std::remove_cvref_t<T>, Element>)Element(T&& v)  // NOLINT
      : value(std::forward<T>(v)) {}
  mutable Value value;
};

struct Value::Entry {
  Entry(std::string_view n, Value v) : name(n), value(std::move(v)) {}
  std::string_view name;
  mutable Value value;
};

template <std::integral T>
requires(!std::same_as<T, bool>) Value::Value(T v)
noexcept : Value() {
  if (std::in_range<std::int64_t>(v)) {
    rep_.type = Type::integer;
    rep_.data.integer = static_cast<std::int64_t>(v);
  } else {
    rep_.type = Type::number;
    rep_.data.number = static_cast<double>(v);
  }
}

struct ParseLimits {
  std::size_t max_bytes = 3U << 20U;  // upstream's request limit
  std::size_t max_depth = 1000;       // deeper documents are refused; JSON always beyond 4000
};

// JSON (RFC 8259; UTF-8 is checked; integers beyond int64 become numbers; of duplicate names the
// last wins). Errors are worded as Go's encoding/json words them, with the offset: bad_request, or
// too_large beyond max_bytes. `duplicate_fields` receives the paths of the first 100 duplicates:
// `spec.template.spec.containers[0].image`.
Result<Value> parse_json(std::string_view text, ParseLimits limits = {},
                         std::vector<std::string>* duplicate_fields = nullptr);
// Whether `text` is well-formed UTF-8 (RFC 3629), as every string of a document must be.
bool is_utf8(std::string_view text) noexcept;
// YAML as sigs.k8s.io/yaml reads it (YAML 1.1 scalars, anchors, aliases and merge keys; alias
// expansion is limited). Parses only the first document of a stream. Errors: `yaml: line 3: ...`.
// `duplicate_fields` receives lines such as `line 3: key "paused" already set in map`.
Result<Value> parse_yaml(std::string_view text, ParseLimits limits = {},
                         std::vector<std::string>* duplicate_fields = nullptr);
// Every document of a stream (`---`), empty ones skipped.
Result<std::vector<Value>> parse_yaml_stream(std::string_view text, ParseLimits limits = {});

// Compact JSON; appends. HTML characters are not escaped. indent > 0 pretty-prints.
void append_json(std::string& out, const Value& v);
void append_json_string(std::string& out, std::string_view text);
std::string to_json(const Value& v, int indent = 0);
// The name of the type in JSON Schema, such as "boolean" or "integer".
std::string_view json_type(const Value& v);
// Sorts the members of every object in `v` by name, as Go encodes maps.
Value with_sorted_keys(Value v);
// YAML as kubectl prints it: members sorted, two spaces.
std::string to_yaml(const Value& v);

}  // namespace skiff::api
