// Where `skiff server` and `skiff agent` read their settings. Errors are one line for the user.
#pragma once

#include <string_view>

#include "skiff/lib/base/log.hpp"
#include "skiff/program/cmdutil/flag_types.hpp"
#include "skiff/program/cmdutil/flags.hpp"

namespace skiff::daemon {

struct ProcessOptions {
  std::string config;  // a file
  log::Level log_level = log::Level::info;
  bool help = false;

  void add_flags(cmdutil::Flags& flags);
};

// Sets `flags`, which include those of `process`, from these in order of precedence: `args`, the
// SKIFF_ variables of `environment` ("NAME=VALUE"), and --config with its drop-in files. With
// --help, it reads only `args`. Blocks.
Result<void> read_settings(cmdutil::Flags& flags, const ProcessOptions& process,
                           std::span<const std::string> args,
                           std::span<const std::string> environment);

// The variables of `environment` that set one of `flags`, as strings by flag name.
api::Value settings_in_environment(const cmdutil::Flags& flags,
                                   std::span<const std::string> environment);

// The flags of `options`, which must outlive the result.
cmdutil::Flags flags_of(auto& options) {
  cmdutil::Flags flags;
  options.add_flags(flags);
  return flags;
}

struct KeyValue {
  std::string key;
  std::string value;

  static Result<KeyValue> parse(std::string_view text);  // "KEY=VALUE"
  std::string to_string() const { return key + "=" + value; }
};

// Accepts https://HOST[:PORT], and removes slashes at the end.
Result<std::string> parse_server_url(std::string_view text);

// Replaces `token` with the content of the file `path`, unless that is "", as k3s does. A machine
// that has `joined` needs no token, so the file may then be missing. Blocks.
Result<void> read_token_file(const char* flag, const std::string& path, bool joined,
                             std::string& token);

// Templates of configuration files leave a setting empty to mean that it is not set.

template <class T, class Parser>
struct EmptyMeans {
  T unset;
  Parser parser;

  Result<T> operator()(std::string_view given) const {
    if (given.empty()) return unset;
    SKIFF_TRY(auto parsed, parser(given));
    return T(std::move(parsed));
  }
  template <class Value>
  requires requires(const Parser& p, const Value& v) { p.text(v); }
  std::string text(const Value& value) const { return parser.text(value); }
};

// A flag's parser that returns `unset` for "", and is otherwise `parser`.
template <class T, class Parser>
EmptyMeans<T, Parser> empty_means(T unset, Parser parser) {
  return {std::move(unset), std::move(parser)};
}

// Tells the two kinds of --token apart: join tokens (joining/token.hpp) and pre-shared ones.

inline constexpr std::string_view kTokenPrefix = "skiff10::";

// Returns true if `text` has at least 16 characters and is not a generated join token.
inline bool is_shared_token(std::string_view text) {
  constexpr std::size_t kMinLength = 16;
  return text.size() >= kMinLength && !text.starts_with(kTokenPrefix);
}

}  // namespace skiff::daemon
