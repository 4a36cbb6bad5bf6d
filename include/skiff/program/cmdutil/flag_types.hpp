// The types of flags, and parsers that restrict them. A parser is any callable from
// std::string_view to Result<T>. Its error says what is expected; Flags adds the flag and the
// value.
#pragma once

#include <fmt/format.h>

#include <initializer_list>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "skiff/lib/base/clock.hpp"
#include "skiff/lib/base/result.hpp"
#include "skiff/lib/base/text.hpp"

namespace skiff::cmdutil {

Result<bool> parse_bool(std::string_view text);
// Go's syntax ("1h30m", "500ms", "0") or a number of days ("7d"), from 0 to ten years.
Result<Duration> parse_duration(std::string_view text);
// In the largest unit, up to hours, that loses nothing: "90s", "24h".
std::string duration_text(Duration duration);

// The parser of a flag that names none.
template <class T>
Result<T> parse_flag(std::string_view text) {
  if constexpr (std::same_as<T, std::string>) {
    return std::string(text);
  } else if constexpr (std::same_as<T, bool>) {
    return parse_bool(text);
  } else if constexpr (std::integral<T>) {
    if (const std::optional<T> number = parse_integer<T>(text)) return *number;
    return bad_request(parse_integer(text) ? "out of range" : "expected an integer");
  } else if constexpr (std::same_as<T, Duration>) {
    return parse_duration(text);
  } else {
    return T::parse(text);
  }
}

// The inverse of parse_flag(). Overload it in the namespace of a type that has no to_string().
inline std::string flag_text(const std::string& text) { return text; }
inline std::string flag_text(Duration duration) { return duration_text(duration); }
std::string flag_text(std::integral auto number) {
  if constexpr (std::same_as<decltype(number), bool>) return number ? "true" : "false";
  return fmt::to_string(number);
}
template <class T>
auto flag_text(const T& value) -> decltype(std::string(value.to_string())) {
  return std::string(value.to_string());
}

// Accepts an integer or a Duration from `min` to `max`, both included: Between<Duration>{1s, 1h}.
template <class T>
struct Between {
  T min;
  T max;

  Result<T> operator()(std::string_view text) const {
    Result<T> value = parse_flag<T>(text);
    if (value && min <= *value && *value <= max) return value;
    return bad_request(
        std::string(std::integral<T> ? "expected an integer" : "expected a duration") + " from " +
        flag_text(min) + " to " + flag_text(max));
  }
};
inline constexpr Between<std::uint16_t> kPortNumber{1, 65535};

// The same without an upper limit.
template <class T>
struct AtLeast {
  T min;

  Result<T> operator()(std::string_view text) const {
    Result<T> value = parse_flag<T>(text);
    if (value && *value < min) return bad_request("expected at least " + flag_text(min));
    return value;
  }
};

// Checks a value with `parser` and keeps its text, for a value that is stored or passed on as text.
template <class Parser>
auto checked_text(Parser parser) {
  return [parser](std::string_view text) -> Result<std::string> {
    SKIFF_CHECK(parser(text));
    return std::string(text);
  };
}

// The error "expected a, b or c".
Error expected_one_of(const std::vector<std::string>& names);

// Accepts one of several names: Choice<Level>{{"info", Level::info}, {"debug", Level::debug}}.
template <class T>
class Choice {
 public:
  Choice(std::initializer_list<std::pair<std::string, T>> choices) : choices_(choices) {}

  Result<T> operator()(std::string_view text) const {
    std::vector<std::string> names;
    for (const auto& [name, value] : choices_) {
      if (name == text) return value;
      names.push_back(name);
    }
    return expected_one_of(names);
  }
  // The first name of `chosen`, or "".
  std::string text(const T& chosen) const {
    for (const auto& [name, value] : choices_) {
      if (value == chosen) return name;
    }
    return "";
  }

 private:
  std::vector<std::pair<std::string, T>> choices_;
};

// Accepts one of `names` and keeps it as a string, for a value that is only passed on.
struct OneOf {
  OneOf(std::initializer_list<std::string> list) : names(list) {}
  explicit OneOf(std::vector<std::string> list) : names(std::move(list)) {}
  Result<std::string> operator()(std::string_view text) const;

  std::vector<std::string> names;
};

}  // namespace skiff::cmdutil
