// Command-line flags and configuration files: one table serves both.
#pragma once

#include <cstdint>
#include <span>
#include <string>
#include <string_view>
#include <variant>
#include <vector>

#include "skiff/api/value.hpp"
#include "skiff/lib/base/result.hpp"

namespace skiff::cmdutil {

// Returns the entry of `known` that `word` most likely misspells, or "" if none is close.
std::string closest_match(std::string_view word, const std::vector<std::string>& known);

// A list whose elements may hold commas: the flag is repeated for each.
struct Repeated {
  std::vector<std::string> values;
};

// Flags write through to the variables given to add(), which hold the defaults and outlive this.
// Accepted forms: --name value, --name=value, --bool, --bool=false, -n value, -nvalue, several
// switches in one (-it), and "--" to end the flags.
class Flags {
 public:
  using Target =
      std::variant<std::string*, std::int64_t*, bool*, std::vector<std::string>*, Repeated*>;

  // `value_name` appears in help ("DIR"); empty for booleans. Lists take commas or repetition.
  void add(std::string name, Target target, std::string value_name, std::string help,
           char short_name = '\0');

  // Lists the flags added from now on under `heading` in help(). A heading may be used again;
  // headings appear in the order of their first flag.
  void group(std::string heading);

  // Makes the flag `name` mean `implied` when given without a value. It then never consumes the
  // next argument.
  void imply(std::string_view name, std::string implied);

  // Returns the positional arguments in order. Fails with bad_request and a one-line message, which
  // suggests the closest flag for a misspelled one.
  Result<std::vector<std::string>> parse(std::span<const std::string> args);
  // Keys of a configuration document are flag names without the dashes. Flags that were given on
  // the command line win, so call this after parse().
  Result<void> load(const api::Value& document, std::string_view file);

  bool given(std::string_view name) const;
  bool has(std::string_view name) const;
  // A flag that parse() or load() has set. The elements of a list are joined with commas.
  struct Setting {
    std::string name;
    std::string value_name;
    std::string value;
  };
  std::vector<Setting> settings() const;  // in the order of add()
  std::vector<Setting> values() const;    // the same for all flags, whether set or not
  std::string help() const;

 private:
  struct Flag {
    std::string name;
    Target target;
    std::string value_name;
    std::string help;
    char short_name;
    bool given = false;
    std::string implied = "";
    std::string heading = "";
  };
  Flag* find(std::string_view name);
  Result<void> set(Flag& flag, std::string_view value, std::string_view spelling);
  Error unknown_flag(std::string_view spelling, std::string_view name) const;
  Result<void> parse_one(std::span<const std::string> args, std::size_t& i);
  Result<void> parse_short(std::span<const std::string> args, std::size_t& i);
  Result<void> take_value(Flag& flag, std::string_view spelling, std::span<const std::string> args,
                          std::size_t& i);

  std::vector<Flag> flags_;
  std::string heading_;
};

}  // namespace skiff::cmdutil
