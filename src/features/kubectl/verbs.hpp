// The table of verbs, and which flags each has.
#pragma once

#include <span>

#include "session.hpp"

namespace skiff::kubectl {

struct Entry {
  const char* name;
  Verb run;  // null: needs no server
  const char* usage;
};
std::span<const Entry> verbs();

// Registers the flags of request.verb, with kubectl's names and defaults.
void add_flags(cli::Flags& flags, Request& request, bool* show_help);

// A script for `shell` (bash, zsh, fish) that completes verbs, kinds and names; "" for another.
std::string completion_script(const std::string& shell);
// Prints shell completions, one per line. Resource types and names come from the cluster.
Task<Result<int>> run_complete(Session* session);

}  // namespace skiff::kubectl
