// Where `skiff server` and `skiff agent` read their settings. Errors are one line for the user.
#pragma once

#include "skiff/lib/base/log.hpp"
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

}  // namespace skiff::daemon
