// Splits a command line into flags and positional arguments, as Go's pflag does.
#pragma once

#include <optional>
#include <span>
#include <string>
#include <vector>

#include "skiff/lib/base/result.hpp"

namespace skiff::cmdutil {

struct FlagSyntax {
  std::string name;
  char short_name;  // or '\0'
  bool needs_value;
};

struct SplitCommandLine {
  struct Use {
    std::size_t flag;  // an index into the declared flags
    std::optional<std::string> value;
  };
  std::vector<Use> uses;
  std::vector<std::string> positional;
  // With its dashes and without its value. The words after it are not read.
  std::optional<std::string> unknown_flag;
};

// Fails with bad_request if a value is missing. Throws if two of `flags` share a name.
Result<SplitCommandLine> split_command_line(std::span<const FlagSyntax> flags,
                                            std::span<const std::string> args);

}  // namespace skiff::cmdutil
