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
// and must not be restructured meanwhile. Reading a field neither allocates nor fails.
#pragma once

#include <concepts>
#include <cstdint>
#include <iterator>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <type_traits>
#include <utility>

#include "skiff/api/object.hpp"
#include "skiff/lib/base/lifetime.hpp"

namespace skiff::api {

class View {
 public:
  explicit View(const Value& value SKIFF_LIFETIMEBOUND) noexcept : value_(&value) {}
  explicit View(Value&&) = delete;
  const Value& json() const noexcept { return *value_; }
  bool is_set() const noexcept { return !value_->is_null(); }

 private:
  const Value* value_;
};

// Deep equality of two views of the same type.
template <std::derived_from<View> T>
bool operator==(const T& one, const T& other) noexcept {
  return one.json() == other.json();
}

// The view of an absent field.
template <std::derived_from<View> T>
T absent() noexcept {
  static const Value null;
  return T(null);
}

// For an editor's setter, to copy a field that may be absent: `set_ports(if_set(other.ports()))`.
template <std::derived_from<View> T>
std::optional<T> if_set(T view) {
  return view.is_set() ? std::optional(view) : std::nullopt;
}

// A string from a closed set. It compares only with the constants of its own type.
template <class Self>
class EnumView : public View {
 public:
  using View::View;
  struct Constant {
    std::string_view text;
  };
  const String& str() const noexcept { return json().as_string(); }
  bool empty() const noexcept { return str().empty(); }
  bool operator==(Constant constant) const noexcept { return str() == constant.text; }
};

// What reading a field of type `T` returns.
template <class T>
using ReadAs = std::conditional_t<std::is_same_v<T, std::string>, const String&,
                                  std::conditional_t<std::is_same_v<T, Value>, const Value&, T>>;

// `value` as a scalar, a view, or itself.
template <class T>
ReadAs<T> read_as(const Value& value) noexcept {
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
    using value_type = std::remove_cvref_t<ReadAs<T>>;
    using difference_type = std::ptrdiff_t;
    ReadAs<T> operator*() const noexcept { return read_as<T>(*position); }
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
  ReadAs<T> operator[](std::size_t index) const noexcept { return read_as<T>(json()[index]); }
  template <class U>
  bool contains(const U& wanted) const noexcept {
    for (const auto& item : *this) {
      if (item == wanted) return true;
    }
    return false;
  }
  // The first element that matches, or the zero value.
  template <class Predicate>
  ReadAs<T> find_if(Predicate matches) const {
    std::size_t index = 0;
    while (index < size() && !matches((*this)[index])) ++index;
    return (*this)[index];
  }
};

// A map from strings, such as labels or a ResourceList.
template <class T>
class MapView : public View {
 public:
  using View::View;
  // Supports `for (const auto [key, value] : map)`, in the document's order.
  using Entry = std::pair<std::string_view, ReadAs<T>>;
  struct Iterator {
    using value_type = Entry;
    using difference_type = std::ptrdiff_t;
    Entry operator*() const noexcept { return {position->name, read_as<T>(position->value)}; }
    Iterator& operator++() noexcept {
      ++position;
      return *this;
    }
    Iterator operator++(int) noexcept { return {position++}; }
    bool operator==(const Iterator&) const = default;
    const Member* position = nullptr;
  };
  Iterator begin() const noexcept { return {members().data()}; }
  Iterator end() const noexcept { return {members().data() + size()}; }
  std::span<const Member> members() const noexcept { return json().members(); }
  std::size_t size() const noexcept { return members().size(); }
  bool empty() const noexcept { return members().empty(); }
  bool contains(std::string_view key) const noexcept { return json().has(key); }
  // The zero value for an absent key.
  ReadAs<T> operator[](std::string_view key) const noexcept { return read_as<T>(json()[key]); }
};

// The base of the views of types that have `metadata`, with shortcuts to its most used fields.
class ObjectView : public View {
 public:
  using View::View;
  const String& name() const noexcept { return meta("name").as_string(); }
  const String& ns() const noexcept { return meta("namespace").as_string(); }
  const String& uid() const noexcept { return meta("uid").as_string(); }
  const String& resource_version() const noexcept { return meta("resourceVersion").as_string(); }
  std::int64_t generation() const noexcept { return meta("generation").as_int(); }
  bool deleting() const noexcept { return !meta("deletionTimestamp").is_null(); }
  MapView<std::string> labels() const noexcept { return MapView<std::string>(meta("labels")); }
  MapView<std::string> annotations() const noexcept {
    return MapView<std::string>(meta("annotations"));
  }
  bool has_finalizer(std::string_view finalizer) const noexcept {
    return ListView<std::string>(meta("finalizers")).contains(finalizer);
  }
  NamespacedName key() const { return {ns(), name()}; }

 private:
  const Value& meta(std::string_view field) const noexcept { return json()["metadata"][field]; }
};

// Where a kind is served. The view of a built-in kind has it as `kResource`.
struct ResourceName {
  std::string_view group;  // "" for core
  std::string_view version;
  std::string_view resource;  // plural
  std::string_view kind;
  std::string_view api_version;
};

// What operator-> of an owner of a document returns, since a view is a temporary.
template <class T>
struct Arrow {
  const T* operator->() const noexcept { return &view; }
  T view;
};

// An ObjectPtr whose kind is known: `pod->spec().node_name()`. May be null; dereferencing null
// gives a view of null. Its views are valid as long as any pointer to the object exists.
template <class T>
class Ptr {
 public:
  Ptr() noexcept = default;
  Ptr(std::nullptr_t) noexcept {}  // NOLINT
  explicit Ptr(ObjectPtr object) noexcept : object_(std::move(object)) {}

  T operator*() const { return object_ ? T(object_->root()) : absent<T>(); }
  Arrow<T> operator->() const { return {**this}; }
  explicit operator bool() const noexcept { return object_ != nullptr; }
  // Identity, not content.
  bool operator==(const Ptr&) const = default;
  const ObjectPtr& object() const noexcept { return object_; }

 private:
  ObjectPtr object_;
};

}  // namespace skiff::api
