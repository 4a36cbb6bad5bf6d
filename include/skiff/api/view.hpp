// Typed, read-only access to API objects: `corev1::Pod(value).spec().host_network()`. A wrong field
// name, field type or enum constant does not compile.
//
// The schema compiler generates one class for each type of src/api/schema, in
// "skiff/api/views/GROUP.hpp"; this header holds what they are built from. Accessors follow
// protobuf's conventions: an absent field reads as its zero value (false, 0, "", an empty list, a
// view of null), and `has_FIELD()` tells the two apart. Quantities, IntOrString and untyped JSON
// are returned as Value. A field named after a C++ keyword gets a trailing underscore.
//
// A view is one pointer and is passed by value. It does not own the document, which must outlive it
// and must not be restructured meanwhile. Nothing here allocates or fails.
#pragma once

#include <cstdint>
#include <iterator>
#include <span>
#include <string>
#include <string_view>
#include <type_traits>

#include "skiff/api/value.hpp"

namespace skiff::api {

class View {
 public:
  explicit View(const Value& value) noexcept : value_(&value) {}
  explicit View(Value&&) = delete;
  const Value& json() const noexcept { return *value_; }
  bool is_set() const noexcept { return !value_->is_null(); }

 private:
  const Value* value_;
};

// A string from a closed set. It compares only with the constants of its own type.
template <class Self>
class EnumView : public View {
 public:
  using View::View;
  struct Constant {
    std::string_view text;
  };
  const std::string& str() const noexcept { return json().as_string(); }
  bool empty() const noexcept { return str().empty(); }
  bool operator==(Constant constant) const noexcept { return str() == constant.text; }
};

// `value` as a scalar, a view, or itself.
template <class T>
decltype(auto) read_as(const Value& value) noexcept {
  if constexpr (std::is_same_v<T, std::string>) {
    return value.as_string();
  } else if constexpr (std::is_same_v<T, bool>) {
    return value.as_bool();
  } else if constexpr (std::is_same_v<T, std::int64_t>) {
    return value.as_int();
  } else if constexpr (std::is_same_v<T, double>) {
    return value.as_double();
  } else if constexpr (std::is_same_v<T, Value>) {
    return value;
  } else {
    return T(value);
  }
}

template <class T>
class ListView : public View {
 public:
  using View::View;
  struct Iterator {
    using value_type = T;
    using difference_type = std::ptrdiff_t;
    decltype(auto) operator*() const noexcept { return read_as<T>(*position); }
    Iterator& operator++() noexcept {
      ++position;
      return *this;
    }
    Iterator operator++(int) noexcept { return {position++}; }
    bool operator==(const Iterator&) const = default;
    const Value* position = nullptr;
  };
  Iterator begin() const noexcept { return {json().items().data()}; }
  Iterator end() const noexcept { return {json().items().data() + size()}; }
  std::size_t size() const noexcept { return json().items().size(); }
  bool empty() const noexcept { return size() == 0; }
  // The zero value beyond the end.
  decltype(auto) operator[](std::size_t index) const noexcept { return read_as<T>(json()[index]); }
  template <class U>
  bool contains(const U& wanted) const noexcept {
    for (const auto& item : *this) {
      if (item == wanted) return true;
    }
    return false;
  }
};

// A map from strings, such as labels or a ResourceList.
template <class T>
class MapView : public View {
 public:
  using View::View;
  std::span<const Member> members() const noexcept { return json().members(); }
  bool empty() const noexcept { return members().empty(); }
  bool contains(std::string_view key) const noexcept { return json().has(key); }
  // The zero value for an absent key.
  decltype(auto) operator[](std::string_view key) const noexcept { return read_as<T>(json()[key]); }
};

}  // namespace skiff::api
