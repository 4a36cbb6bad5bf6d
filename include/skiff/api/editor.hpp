// Typed write access to API objects: `edit<corev1::Pod>(value).spec().set_priority(7)`. A wrong
// field name, value type or enum constant does not compile.
//
// The schema compiler generates `Editor<VIEW>` for each view, in "skiff/api/editors/GROUP.hpp".
// Each field has `set_FIELD(value)`, which can be chained, and `clear_FIELD()`. A struct, list or
// map also has `FIELD()`, which returns its editor. That call creates an absent struct; an absent
// list or map is created when the first element is added. Read through `view()`.
//
// An editor is passed by value and does not own the document. Adding or removing a field or an
// element invalidates the editors and views of the other fields or elements of the same parent.
#pragma once

#include <concepts>
#include <string>
#include <string_view>
#include <vector>

#include "skiff/api/view.hpp"

namespace skiff::api {

template <class T>
struct Editor;

// Whether a `U` may be stored in a field that views read as `T`.
template <class U, class T>
concept FieldValue =
    std::same_as<U, T> || std::same_as<U, typename EnumView<T>::Constant> ||
    (std::same_as<T, std::string>&& std::convertible_to<const U&, std::string_view>) ||
    (std::same_as<T, std::int64_t> && std::integral<U> && !std::same_as<U, bool>) ||
    (std::same_as<T, ListView<std::string>> && std::same_as<U, std::vector<std::string>>);

template <class U>
Value to_field_value(const U& value) {
  if constexpr (std::derived_from<U, View>) {
    return value.json();
  } else if constexpr (std::same_as<U, std::vector<std::string>>) {
    return Value::array(std::vector<Value>(value.begin(), value.end()));
  } else if constexpr (std::constructible_from<Value, const U&>) {
    return Value(value);
  } else {
    return Value(value.text);  // an enum constant
  }
}

class StructEditor {
 public:
  // Turns null into an empty object.
  explicit StructEditor(Value& value) : value_(&value) {
    if (value.is_null()) value = Value::object();
  }
  Value& json() const noexcept { return *value_; }

 private:
  Value* value_;
};

template <class T>
Editor<T> edit(Value& value) {
  return Editor<T>(value);
}

template <class T>
class ListEditor {
 public:
  ListEditor(Value& parent, std::string_view field) noexcept : parent_(&parent), field_(field) {}
  void add(const FieldValue<T> auto& item) const {
    parent_->member(field_).push_back(to_field_value(item));
  }
  // Sets the field to an empty list.
  void reset() const { parent_->set(field_, Value::array()); }
  // Appends an empty struct.
  Editor<T> add() const { return Editor<T>(parent_->member(field_).push_back(Value())); }
  // The editors of the elements of a list of structs.
  std::vector<Editor<T>> items() const {
    std::vector<Editor<T>> out;
    if (Value* list = parent_->find(field_); list && list->is_array()) {
      for (Value& item : list->mutable_items()) out.emplace_back(item);
    }
    return out;
  }

 private:
  Value* parent_;
  std::string_view field_;
};

template <class T>
class MapEditor {
 public:
  MapEditor(Value& parent, std::string_view field) noexcept : parent_(&parent), field_(field) {}
  void set(std::string_view key, const FieldValue<T> auto& value) const {
    parent_->member(field_).set(key, to_field_value(value));
  }

 private:
  Value* parent_;
  std::string_view field_;
};

}  // namespace skiff::api
