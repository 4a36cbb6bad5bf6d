// Typed flags. One declaration serves the command line, configuration files and help.
#pragma once

#include <deque>
#include <functional>
#include <memory>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "skiff/api/value.hpp"
#include "skiff/lib/base/result.hpp"
#include "skiff/program/cmdutil/flag_types.hpp"

namespace skiff::cmdutil {

// Returns the entry of `known` that `word` most likely misspells, or "" if none is close.
std::string closest_match(std::string_view word, const std::vector<std::string>& known);

// A flag's variable is a T, a std::optional<T>, or a std::vector<T>, where T is what the parser
// returns (flag_types.hpp). A list takes commas or repetition, and its first value replaces the
// default. For other flags, the last value wins. A bool is a switch, which needs no value.
//
// The syntax is that of Go's pflag: --name value, --name=value, --switch, --switch=false, -n value,
// -nvalue, -n=value, several switches in one (-it), and "--" to end the flags.
class Flags {
  template <class T>
  struct ElementOf : std::type_identity<T> {};
  template <class T>
  struct ElementOf<std::optional<T>> : std::type_identity<T> {};
  template <class T>
  struct ElementOf<std::vector<T>> : std::type_identity<T> {};

 public:
  class Flag {
   public:
    // Makes the flag mean `value` when given without one. It then never consumes the next argument.
    void imply(std::string value) { implied_ = std::move(value); }
    // For a list whose elements may hold commas: the flag is repeated for each.
    void keep_commas() { split_ = false; }

   private:
    friend Flags;

    std::string name_;
    std::string value_name_;
    std::string help_;
    std::string heading_;
    std::string implied_;
    char short_name_ = '\0';
    bool split_ = true;
    std::optional<std::string> given_;
    std::function<Result<void>(std::string_view)> store_;
    std::function<void()> clear_;        // only for lists
    std::function<std::string()> text_;  // null if the type cannot be printed
  };

  // Declares a flag that writes to `*target`, which holds the default and outlives this object.
  // `value_name` appears in help ("DIR"), and is empty for a switch. "{}" in `help` stands for the
  // default. Errors do not repeat the value of a "TOKEN" or "DATASTORE". Values are printed by the
  // parser's text() if it has one, and else by flag_text().
  template <class T, std::invocable<std::string_view> Parser>
  Flag& add(std::string_view name, T* target, std::string_view value_name, std::string_view help,
            Parser parser, char short_name = '\0');
  template <class T>
  Flag& add(std::string_view name, T* target, std::string_view value_name, std::string_view help,
            char short_name = '\0') {
    return add(name, target, value_name, help, parse_flag<typename ElementOf<T>::type>, short_name);
  }
  // Like add(), with a variable that lives as long as this object:
  //   const Duration& wait = flags.value<Duration>("wait", 30s, "DURATION", "... (default {})");
  template <class T, class... ParserAndShortName>
  T& value(std::string_view name, T default_value, std::string_view value_name,
           std::string_view help, ParserAndShortName... more) {
    const auto variable = std::make_shared<T>(std::move(default_value));
    variables_.push_back(variable);
    add(name, variable.get(), value_name, help, std::move(more)...);
    return *variable;
  }

  // Lists the flags added from now on under `heading` in help(). A heading may be used again;
  // headings appear in the order of their first flag.
  void group(std::string heading);
  // Whether help() marks the flags added from now on as experimental.
  void set_experimental(bool experimental) { experimental_ = experimental; }
  // `advice(name)` ends the error for an unknown flag, unless it returns "".
  void set_advice(std::string (*advice)(std::string_view name)) { advice_ = advice; }

  // Returns the positional arguments in order. Fails with bad_request and a one-line message, which
  // suggests the closest flag for a misspelled one.
  Result<std::vector<std::string>> parse(std::span<const std::string> args);
  // Keys of a configuration document are flag names without the dashes. Flags that were given on
  // the command line win, so call this after parse().
  Result<void> load(const api::Value& document, std::string_view file);

  bool given(std::string_view name) const;
  bool has(std::string_view name) const;
  // The elements of a list are joined with commas.
  struct Setting {
    std::string name;
    std::string value_name;
    std::string value;
  };
  // What parse() and load() have set, as it was written, in the order of add().
  std::vector<Setting> settings() const;
  // The variables of all flags. One that cannot be printed has the text that set it, or "".
  std::vector<Setting> values() const;
  std::string help() const;

 private:
  template <class T, class Print>
  static std::string text_of(const T& variable, Print print);
  Flag& insert(Flag flag, std::string_view name, std::string_view value_name, std::string_view help,
               char short_name);
  static Result<void> set(Flag& flag, std::string_view value, std::string_view spelling);
  Error unknown_flag(std::string_view spelling, std::string_view name) const;

  std::deque<Flag> flags_;
  std::vector<std::shared_ptr<void>> variables_;
  std::string heading_;
  bool experimental_ = false;
  std::string (*advice_)(std::string_view name) = nullptr;
};

template <class T, class Print>
std::string Flags::text_of(const T& variable, Print print) {
  using Element = typename ElementOf<T>::type;
  if constexpr (std::same_as<T, Element>) {
    return print(variable);
  } else if constexpr (std::same_as<T, std::optional<Element>>) {
    return variable ? print(*variable) : "";
  } else {
    std::vector<std::string> parts;
    for (const Element& element : variable) parts.push_back(print(element));
    return join(parts, ",");
  }
}

template <class T, std::invocable<std::string_view> Parser>
Flags::Flag& Flags::add(std::string_view name, T* target, std::string_view value_name,
                        std::string_view help, Parser parser, char short_name) {
  using Element = typename ElementOf<T>::type;
  using Parsed = typename std::invoke_result_t<Parser, std::string_view>::value_type;
  // A parser may also return the whole vector.
  constexpr bool kList = std::same_as<T, std::vector<Element>> && !std::same_as<T, Parsed>;
  Flag flag;
  if constexpr (std::same_as<Element, bool>) flag.implied_ = "true";
  if constexpr (kList) flag.clear_ = [target] { target->clear(); };
  flag.store_ = [target, parser](std::string_view text) -> Result<void> {
    SKIFF_TRY(Parsed parsed, parser(text));
    if constexpr (kList) {
      target->push_back(std::move(parsed));
    } else {
      *target = std::move(parsed);
    }
    return {};
  };
  if constexpr (requires(const Element& e) { parser.text(e); }) {
    flag.text_ = [target, parser] {
      return text_of(*target, [&parser](const Element& e) { return parser.text(e); });
    };
  } else if constexpr (requires(const Element& e) { flag_text(e); }) {
    flag.text_ = [target] {
      return text_of(*target, [](const Element& e) { return flag_text(e); });
    };
  }
  return insert(std::move(flag), name, value_name, help, short_name);
}

}  // namespace skiff::cmdutil
