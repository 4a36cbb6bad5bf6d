// CEL run-time values.
#pragma once

#include <chrono>
#include <cstdint>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <variant>
#include <vector>

#include "skiff/api/quantity.hpp"
#include "skiff/api/value.hpp"
#include "skiff/lib/base/clock.hpp"

namespace skiff::api::cel {

struct Data;

struct Unsigned {
  std::uint64_t value = 0;
};
struct Bytes {
  std::string value;
};
struct DurationValue {
  std::chrono::nanoseconds value{};
};
struct Timestamp {
  std::chrono::sys_seconds seconds{};
  std::int32_t nanos = 0;   // 0 to 999,999,999
  std::int32_t offset = 0;  // seconds east of UTC; only string() shows it
};
struct TypeName {
  std::string value;
};
// A non-owning reference to a list or map in a document.
struct Json {
  const Value* value = nullptr;
  const Value* schema = nullptr;
};
struct List {
  std::shared_ptr<const std::vector<Data>> items;
  const Value* schema = nullptr;  // schema of the list that this was derived from
  int depth = 1;                  // levels of lists, maps and optionals
};
struct Entry;
struct Map {
  std::shared_ptr<const std::vector<Entry>> entries;
  std::shared_ptr<const Data> default_value = nullptr;  // value for missing keys; may be null
  int depth = 1;
};
struct Optional {
  std::shared_ptr<const Data> value;  // null: none
  int depth = 1;
};
// An opaque value of a Kubernetes CEL library: its type and data.
struct Opaque {
  enum class Kind : std::uint8_t {
    quantity,
    url,
    ip,
    cidr,
    semver,
    format,
    authorizer,
    decision,
    empty,    // google.protobuf.Empty
    invalid,  // a document's value that does not fit its schema; reading it fails with `text`
  };
  Kind kind = Kind::quantity;
  std::string text;
  std::map<std::string, std::string, std::less<>> parts;
  Quantity amount = {};
  // Of a quantity that upstream holds as an integer times a power of ten: that exponent.
  std::optional<int> scale = std::nullopt;
};

struct Data {
  using Variant = std::variant<std::monostate, bool, std::int64_t, Unsigned, double, std::string,
                               Bytes, DurationValue, Timestamp, TypeName, Json, List, Map, Optional,
                               std::shared_ptr<const Opaque>>;
  Variant v;

  Data() = default;
  Data(Variant value) : v(std::move(value)) {}  // NOLINT
  template <class T>
  const T* get() const noexcept {
    return std::get_if<T>(&v);
  }
  template <class T>
  bool is() const noexcept {
    return std::holds_alternative<T>(v);
  }
  bool is_null() const noexcept { return is<std::monostate>(); }
};
struct Entry {
  Data key;
  Data value;
};

// Limits the real work of one evaluation on this thread. Upstream's cost counts operations, but
// here the time of most operations depends on the size of their operands. The unit is one copied
// byte.
//
// The functions below charge their own work. They throw Exceeded beyond the limit, and for a value
// that is nested too deeply to be traversed by recursion.
class WorkMeter {
 public:
  struct Exceeded {};
  static constexpr std::size_t kPerCostUnit = 128;

  explicit WorkMeter(std::uint64_t cost_limit) noexcept;
  ~WorkMeter();
  WorkMeter(const WorkMeter&) = delete;
  WorkMeter& operator=(const WorkMeter&) = delete;

  // Does nothing outside an evaluation.
  static void charge(std::size_t work);
  // What remains of `cost_limit`.
  std::uint64_t cost_left() const noexcept { return left_ / kPerCostUnit; }

 private:
  std::uint64_t left_;
  WorkMeter* outer_;
};

// The bytes of text in a string, bytes or opaque value; 0 for other types.
std::size_t text_bytes(const Data& data);

// A document's value: scalars are copied, lists and maps pointed to.
Data from_json(const Value& value, const Value* schema = nullptr);
Value to_json_value(const Data& data);

Data make_list(std::vector<Data> items);
Data make_map(std::vector<Entry> entries);
Data make_optional(Data value);
Data make_opaque(Opaque value);
const Opaque* opaque_of(const Data& data, Opaque::Kind kind);

bool is_number(const Data& data);
// Whether `a[data]` is allowed for some `a`: numbers, strings and booleans.
bool is_index(const Data& data);
// For lists and maps, whether computed or part of a document.
bool is_list(const Data& data);
bool is_map(const Data& data);
std::vector<Data> items_of(const Data& list);
Data item_of(const Data& list, std::size_t index);  // below size_of()
// `a + b`. If `a` is a set or map list, an element of `b` replaces the matching element.
Data concatenate(const Data& a, const Data& b);
std::vector<Entry> entries_of(const Data& map);
Entry entry_of(const Data& map, std::size_t index);  // below size_of()
std::size_t size_of(const Data& data);
// The value under a key; null when there is none.
std::shared_ptr<const Data> lookup(const Data& map, const Data& key);
// The same for a field. If a schema declares it, the name is escaped (`__dash__`, `__if__`).
std::shared_ptr<const Data> lookup_field(const Data& map, const std::string& name);

// "my__dash__field" is "my-field", "__if__" is "if".
std::string unescape(const std::string& name);

// These are tokens of the grammar, so only their escaped form selects a field.
bool is_keyword(std::string_view name);
// These may name a field, but no variable or function.
bool is_reserved_word(std::string_view name);
// Returns a field's escaped CEL name, or nullopt if it is not accessible.
std::optional<std::string> escaped(std::string_view field);
// Returns the key in Type::fields for a selected name. Reserved words need not be escaped.
std::string declared_name(const std::string& selected);

// Numbers are equal across their types; values of different types are not.
bool equal(const Data& a, const Data& b);
// Less than, equal or greater as -1, 0, 1; empty when they cannot be compared.
std::optional<int> compare(const Data& a, const Data& b);
std::string type_name(const Data& data);

std::optional<Timestamp> parse_timestamp(std::string_view text);  // RFC 3339
std::string format_timestamp(Timestamp time);
// Also in the words that OpenAPI's format has: "1h30m", "2d", "3 weeks".
std::optional<DurationValue> parse_schema_duration(std::string_view text);
std::string format_cel_duration(DurationValue duration);  // "5400s"

}  // namespace skiff::api::cel
