// Typed write access to API objects: `edit<corev1::Pod>(value).spec().set_priority(7)`. A wrong
// field name, value type or enum constant does not compile.
//
// The schema compiler generates `Editor<VIEW>` for each view, in "skiff/api/editors/GROUP.hpp".
// Each field has `set_FIELD(value)`, which can be chained, and `clear_FIELD()`. Setting an empty
// optional clears the field. A struct, list or map also has `FIELD()`, which returns its editor.
// That call creates an absent struct; an absent list or map is created when the first element is
// added, and removed with the last one. Read through `view()`.
//
// An editor is passed by value and does not own the document. Adding or removing a field or an
// element invalidates the editors and views of the other fields or elements of the same parent.
#pragma once

#include <concepts>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "skiff/api/view.hpp"
#include "skiff/lib/base/lifetime.hpp"

namespace skiff::api {

template <class T>
struct Editor;

// Owns a mutable document of type `T`: an object to be written, or a part such as a status.
// Copies are deep. Read with `document->FIELD()`, and write with `document.edit().set_FIELD(...)`.
template <class T>
class Document {
 public:
  // An empty struct; an object of a built-in kind gets its apiVersion and kind.
  Document() : value_(Value::object()) {
    if constexpr (requires { T::kResource; }) {
      value_.set("apiVersion", T::kResource.api_version);
      value_.set("kind", T::kResource.kind);
    }
  }
  // Copies what `source` shows.
  explicit Document(T source) : value_(source.json()) {}
  explicit Document(Value value) noexcept : value_(std::move(value)) {}

  T operator*() const noexcept SKIFF_LIFETIMEBOUND { return T(value_); }
  Arrow<T> operator->() const noexcept { return {**this}; }
  Editor<T> edit() SKIFF_LIFETIMEBOUND { return Editor<T>(value_); }
  bool operator==(const Document&) const = default;

  const Value& json() const noexcept SKIFF_LIFETIMEBOUND { return value_; }
  Value release() && noexcept { return std::move(value_); }

 private:
  Value value_;
};

template <class T>
Document(T) -> Document<T>;

template <class U, class T>
concept PlainFieldValue =
    std::same_as<U, T> || std::same_as<U, Document<T>> ||
    std::same_as<U, typename EnumView<T>::Constant> ||
    (std::same_as<T, std::string>&& std::convertible_to<const U&, std::string_view>) ||
    (std::same_as<T, std::int64_t> && std::integral<U> && !std::same_as<U, bool>) ||
    (std::same_as<T, ListView<std::string>> && std::same_as<U, std::vector<std::string>>);

template <class U>
inline constexpr bool kIsOptional = false;
template <class U>
inline constexpr bool kIsOptional<std::optional<U>> = true;

// Whether a `U` may be stored in a field that views read as `T`.
template <class U, class T>
concept FieldValue = PlainFieldValue<std::remove_cvref_t<U>, T> ||
    (kIsOptional<std::remove_cvref_t<U>>&&
         PlainFieldValue<typename std::remove_cvref_t<U>::value_type, T>);

// For fields that the API omits when they are zero, false or "": `set_ready(omit_empty(count))`.
template <class T>
std::optional<T> omit_empty(T value) {
  if (value == T()) return std::nullopt;
  return value;
}

template <class U>
Value to_field_value(U&& value) {
  using Plain = std::remove_cvref_t<U>;
  if constexpr (requires { std::forward<U>(value).release(); }) {
    return std::forward<U>(value).release();
  } else if constexpr (requires { value.json(); }) {
    return value.json();
  } else if constexpr (std::same_as<Plain, std::vector<std::string>>) {
    return Value::array(std::vector<Value>(value.begin(), value.end()));
  } else if constexpr (std::constructible_from<Value, U&&>) {
    return Value(std::forward<U>(value));
  } else {
    return Value(value.text);  // an enum constant
  }
}

class StructEditor {
 public:
  // Turns null into an empty object.
  explicit StructEditor(Value& value SKIFF_LIFETIMEBOUND) : value_(&value) {
    if (value.is_null()) value = Value::object();
  }
  Value& json() const noexcept { return *value_; }

 protected:
  template <class U>
  void assign(std::string_view field, U&& value) const {
    if constexpr (!kIsOptional<std::remove_cvref_t<U>>) {
      value_->set(field, to_field_value(std::forward<U>(value)));
    } else if (value) {
      assign(field, *std::forward<U>(value));
    } else {
      value_->erase(field);
    }
  }

 private:
  Value* value_;
};

template <class T>
Editor<T> edit(Value& value SKIFF_LIFETIMEBOUND) {
  return Editor<T>(value);
}

template <class T>
class ListEditor {
 public:
  ListEditor(Value& parent, std::string_view field) noexcept : parent_(&parent), field_(field) {}
  ListView<T> view() const noexcept { return ListView<T>((*parent_)[field_]); }
  template <FieldValue<T> U>
  void add(U&& item) const {
    // Converted first, because `item` may be a view of the parent.
    Value value = to_field_value(std::forward<U>(item));
    parent_->member(field_).push_back(std::move(value));
  }
  // Sets the field to an empty list.
  void reset() const { parent_->set(field_, Value::array()); }
  // Appends an empty struct.
  Editor<T> add() const { return Editor<T>(parent_->member(field_).push_back(Value())); }
  // The editors of the elements of a list of structs.
  std::vector<Editor<T>> items() const {
    std::vector<Editor<T>> out;
    for (Value& item : values()) out.emplace_back(item);
    return out;
  }
  // The editor of the first element whose view matches.
  template <class Predicate>
  std::optional<Editor<T>> find_if(Predicate matches) const {
    for (Value& item : values()) {
      if (matches(T(item))) return Editor<T>(item);
    }
    return std::nullopt;
  }
  // Removes the elements that match, and returns whether there were any.
  template <class Predicate>
  bool erase_if(Predicate matches) const {
    if (values().empty()) return false;
    std::vector<Value>& list = parent_->member(field_).mutable_items();
    const auto count = std::erase_if(list, [&](const Value& v) { return matches(read_as<T>(v)); });
    if (list.empty()) parent_->erase(field_);
    return count > 0;
  }

 private:
  std::span<Value> values() const {
    Value* list = parent_->find(field_);
    if (!list || !list->is_array()) return {};
    return list->mutable_items();
  }

  Value* parent_;
  std::string_view field_;
};

template <class T>
class MapEditor {
 public:
  MapEditor(Value& parent, std::string_view field) noexcept : parent_(&parent), field_(field) {}
  MapView<T> view() const noexcept { return MapView<T>((*parent_)[field_]); }
  template <FieldValue<T> U>
  void set(std::string_view key, U&& item) const {
    Value value = to_field_value(std::forward<U>(item));
    parent_->member(field_).set(key, std::move(value));
  }
  // The editor of a struct in the map, which is created if it is absent.
  Editor<T> operator[](std::string_view key) const {
    return Editor<T>(parent_->member(field_).member(key));
  }
  // Returns whether the key was present.
  bool erase(std::string_view key) const {
    Value* map = parent_->find(field_);
    if (!map || !map->erase(key)) return false;
    if (map->empty()) parent_->erase(field_);
    return true;
  }

 private:
  Value* parent_;
  std::string_view field_;
};

}  // namespace skiff::api
