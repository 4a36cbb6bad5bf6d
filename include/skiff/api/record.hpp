// Reads and writes C++ structs as JSON: checkpoints, state files, messages between processes, and
// the documents of other specifications. API objects have typed views instead.
//
// A record lists its fields once, for both directions, in a member function or in a free function
// of its namespace:
//
//   void json_fields(api::JsonFields& f, Mount& mount) {
//     f.required("source", mount.source);
//     f("readOnly", mount.read_only);
//   }
//
// Reading skips unknown fields. A field that is absent or null keeps its default. Writing does not
// change the record, so neither may json_fields() unless f.reading(). There is no shared state.
#pragma once

#include <limits>
#include <optional>

#include "skiff/api/value.hpp"
#include "skiff/lib/base/clock.hpp"

namespace skiff::api {

// A position in the document that is being read or written. One that is derived from another is
// valid until the other is next used.
class JsonFields {
 public:
  // Reads `in`, and stores the first error in `status`.
  JsonFields(const Value& in, Result<void>& status) : in_(&in), status_(&status) {}
  explicit JsonFields(Value& out) : out_(&out) {}

  template <class T>
  void operator()(std::string_view name, T&& value) {
    object(name).visit(value);
  }
  // Does not write an empty optional.
  template <class T>
  void operator()(std::string_view name, std::optional<T>& value) {
    omit_empty(name, value);
  }
  // Does not write an empty string or container, zero or false. That must be the default.
  template <class T>
  void omit_empty(std::string_view name, T&& value) {
    if (!reading() && out_->is_null()) *out_ = Value::object();
    if constexpr (requires { value.empty(); }) {
      if (reading() || !value.empty()) object(name).visit(value);
    } else {
      if (reading() || static_cast<bool>(value)) object(name).visit(value);
    }
  }
  // Reading fails if it is absent or null.
  template <class T>
  void required(std::string_view name, T&& value) {
    JsonFields field = object(name);
    if (reading() && field.in().is_null()) field.fail("is required");
    field.visit(value);
  }
  // For a nested object or an array that has no type of its own. Write elements in order.
  JsonFields object(std::string_view name);
  JsonFields element(std::size_t index);
  // From here on and below, matches names as Go does: in any case, and the last match wins.
  void ignore_case() noexcept { ignore_case_ = true; }

  // The rest is for types with a representation or checks of their own.
  template <class T>
  void visit(T&& value) {
    if (!reading() || (*status_ && !in_->is_null())) json_fields(*this, value);
  }
  bool reading() const noexcept { return in_ != nullptr; }
  const Value& in() const noexcept { return *in_; }  // only while reading
  Value& out() const noexcept { return *out_; }      // only while writing
  JsonFields member(const Member& member) { return child(member.value, member.name, kNoIndex); }
  // Fails the read; no effect on a write. `problem` follows the field's path: "must be positive".
  void fail(std::string_view problem);
  // Fails the read unless in() has this type. Returns whether the read is still without error.
  bool expect(Value::Type type);
  std::int64_t read_integer(std::int64_t min, std::uint64_t max);

 private:
  static constexpr std::size_t kNoIndex = SIZE_MAX;
  JsonFields child(const Value& in, std::string_view name, std::size_t index) const;
  std::string path() const;

  const Value* in_ = nullptr;
  Value* out_ = nullptr;
  Result<void>* status_ = nullptr;
  const JsonFields* parent_ = nullptr;
  std::string_view name_;
  std::size_t index_ = kNoIndex;
  bool ignore_case_ = false;
};

void json_fields(JsonFields& f, bool& value);
void json_fields(JsonFields& f, char& value);  // a string of one character
void json_fields(JsonFields& f, std::string& value);
void json_fields(JsonFields& f, WallTime& value);  // RFC 3339 with microseconds
void json_fields(JsonFields& f, Value& value);     // anything

template <class T>
auto json_fields(JsonFields& f, T& record) -> decltype(record.json_fields(f)) {
  record.json_fields(f);
}

// Must fit both T and std::int64_t.
template <std::integral T>
void json_fields(JsonFields& f, T& value) {
  using Limits = std::numeric_limits<T>;
  if (f.reading()) {
    value = static_cast<T>(f.read_integer(Limits::min(), Limits::max()));
  } else {
    f.out() = value;
  }
}

// A type with a text form, such as an IP address.
template <class T>
auto json_fields(JsonFields& f, T& value) -> decltype(void(T::parse(value.to_string()))) {
  if (!f.reading()) {
    f.out() = value.to_string();
  } else if (auto parsed = T::parse(f.in().as_string()); parsed && f.in().is_string()) {
    value = std::move(*parsed);
  } else {
    f.fail("has an invalid format");
  }
}

// In a map, empty is null.
template <class T>
void json_fields(JsonFields& f, std::optional<T>& value) {
  if (f.reading()) value = T();
  if (value) f.visit(*value);
}

template <class First, class Second>
void json_fields(JsonFields& f, std::pair<First, Second>& pair) {
  f.element(0).visit(pair.first);
  f.element(1).visit(pair.second);
}

// A map with string keys is an object; a vector or a set is an array. A null element of an array
// reads as a null document does in decode_record().
template <class Container, class = typename Container::allocator_type>
void json_fields(JsonFields& f, Container& all) {
  if (f.reading()) all.clear();
  if constexpr (requires { typename Container::mapped_type; }) {
    if (!f.reading()) {
      f.out() = Value::object();
      for (auto& [key, value] : all) f.object(key).visit(value);
    } else if (f.expect(Value::Type::object)) {
      for (const Member& member : f.in().members()) f.member(member).visit(all[member.name]);
    }
  } else {
    using Item = typename Container::value_type;
    if (!f.reading()) {
      f.out() = Value::array();
      for (const Item& item : all) f.element(f.out().size()).visit(const_cast<Item&>(item));
      return;
    }
    for (std::size_t i = 0; f.expect(Value::Type::array) && i < f.in().size(); ++i) {
      Item item{};
      JsonFields element = f.element(i);
      json_fields(element, item);
      all.insert(all.end(), std::move(item));
    }
  }
}

// Other representations of a member: f("key", Base64{key}).
struct Base64 {
  std::string& bytes;
  bool empty() const noexcept { return bytes.empty(); }
  void json_fields(JsonFields& f);
};

void json_name(JsonFields& f, std::size_t& index, std::span<const std::string_view> names);

// An enumeration or a bool as one of `names`, which are in the order of its values.
template <class Enum>
struct Named {
  Enum& value;
  std::span<const std::string_view> names;

  void json_fields(JsonFields& f) {
    auto index = static_cast<std::size_t>(value);
    json_name(f, index, names);
    if (f.reading()) value = static_cast<Enum>(index);
  }
};

// An enumeration as a number from 0 to `last`.
template <class Enum>
struct Numbered {
  Enum& value;
  Enum last;

  void json_fields(JsonFields& f) {
    if (f.reading()) {
      value = static_cast<Enum>(f.read_integer(0, static_cast<std::uint64_t>(last)));
    } else {
      f.out() = static_cast<int>(value);
    }
  }
};

// {"items": [...]}
template <class T>
struct ItemList {
  std::vector<T> items;
  void json_fields(JsonFields& f) { f("items", items); }
};

template <class T>
Value encode_record(const T& record) {
  Value out;
  JsonFields(out).visit(const_cast<T&>(record));
  return out;
}

template <class T>
std::string record_json(const T& record) {
  return to_json(encode_record(record));
}

// Fails with invalid: `mounts[2].readOnly must be true or false`. Errors never quote values, which
// may be secret. Null reads as an empty object or string.
template <class T>
Result<T> decode_record(const Value& document) {
  Result<void> status;
  T record{};
  JsonFields f(document, status);
  json_fields(f, record);
  if (!status) return status.error();
  return record;
}

// Also fails like parse_json().
template <class T>
Result<T> parse_record(std::string_view json, ParseLimits limits = {}) {
  SKIFF_TRY(const Value document, parse_json(json, limits));
  return decode_record<T>(document);
}

// These two block. They also fail like files::read(), and their errors name the file.
Result<Value> read_json_file(const std::string& path);
template <class T>
Result<T> read_record(const std::string& path) {
  SKIFF_TRY(const Value document, read_json_file(path));
  Result<T> record = decode_record<T>(document);
  if (!record) return annotate(record.error(), path);
  return record;
}

}  // namespace skiff::api
