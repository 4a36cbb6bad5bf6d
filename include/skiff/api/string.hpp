// The strings of documents.
#pragma once

#include <fmt/format.h>

#include <compare>
#include <concepts>
#include <cstdint>
#include <iosfwd>
#include <string>
#include <string_view>
#include <utility>

#include "skiff/lib/base/lifetime.hpp"

namespace skiff::api {

enum class ValueType : std::uint8_t { null, boolean, integer, number, string, array, object };

// What Value::as_string() and the views refer to: read-only text below 4 GiB, without a final NUL.
// In a stored object it points into the JSON. A copy owns its characters, so `auto name =
// pod.name()` outlives the pod. A move leaves the characters where they are: adding a member to
// the same parent invalidates a reference to the String, but not a std::string_view of it.
//
// Pass it as std::string_view. Binding it to a `const std::string&` makes a temporary copy.
class String {
 public:
  constexpr String() noexcept = default;
  explicit String(std::string_view text);
  String(const char* text) : String(std::string_view(text)) {}  // NOLINT: for `x ? name : ""`
  String(const String& other) : String(other.view()) {}
  String(String&& other) noexcept { swap(other); }
  String& operator=(String other) noexcept {
    swap(other);
    return *this;
  }
  constexpr ~String() {
    if (!borrowed_) delete[] data_;
  }

  std::string_view view() const noexcept SKIFF_LIFETIMEBOUND { return {data_, size_}; }
  operator std::string_view() const noexcept SKIFF_LIFETIMEBOUND { return view(); }  // NOLINT
  operator std::string() const;                                                      // NOLINT

  // As in std::string. For anything else, use view().
  std::size_t size() const noexcept { return size_; }
  bool empty() const noexcept { return size_ == 0; }
  const char* begin() const noexcept SKIFF_LIFETIMEBOUND { return data_; }
  const char* end() const noexcept SKIFF_LIFETIMEBOUND { return data_ + size_; }
  bool starts_with(const auto& prefix) const noexcept { return view().starts_with(prefix); }
  bool ends_with(const auto& suffix) const noexcept { return view().ends_with(suffix); }
  std::size_t find(const auto& part, std::size_t from = 0) const noexcept {
    return view().find(part, from);
  }
  std::size_t rfind(const auto& part) const noexcept { return view().rfind(part); }
  std::size_t find_first_of(std::string_view set) const noexcept {
    return view().find_first_of(set);
  }
  std::size_t find_first_not_of(std::string_view set) const noexcept {
    return view().find_first_not_of(set);
  }
  std::string substr(std::size_t from, std::size_t count = std::string::npos) const {
    return std::string(view().substr(from, count));
  }

  template <std::convertible_to<std::string_view> T>
  bool operator==(const T& other) const noexcept {
    return view() == std::string_view(other);
  }
  template <std::convertible_to<std::string_view> T>
  std::strong_ordering operator<=>(const T& other) const noexcept {
    return view() <=> std::string_view(other);
  }
  std::string operator+(const auto& right) const {
    std::string sum = *this;
    sum += right;
    return sum;
  }
  friend std::string operator+(std::string left, const String& right) {
    left += right.view();
    return left;
  }
  template <class Traits>
  friend auto& operator<<(std::basic_ostream<char, Traits>& out, const String& text) {
    return out << text.view();
  }

 private:
  friend class Value;

  void swap(String& other) noexcept {
    std::swap(borrowed_, other.borrowed_);
    std::swap(size_, other.size_);
    std::swap(data_, other.data_);
  }

  // The layout is that of a Value.
  [[maybe_unused]] ValueType type_ = ValueType::string;
  bool borrowed_ = true;
  std::uint32_t size_ = 0;
  const char* data_ = "";
};

}  // namespace skiff::api

template <>
struct fmt::formatter<skiff::api::String> : fmt::formatter<fmt::string_view> {
  auto format(const skiff::api::String& text, auto& context) const {
    return formatter<fmt::string_view>::format(text.view(), context);
  }
};
