// How `skiff undo` asks whether an object of a deleted namespace would be admitted
// (docs/decisions/0048). In a dry run of a creation by the field manager "skiff-undo@REVISION",
// admission takes a missing namespace or ServiceAccount from that revision.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>

#include "skiff/base/text.hpp"

namespace skiff::api {

// The managedFields of a write by this field manager are stored as given, because the restored
// fields belong to their earlier managers. Any client can replace managedFields in a second write.
inline constexpr std::string_view kUndoManager = "skiff-undo";
inline constexpr std::string_view kUndoTrialPrefix = "skiff-undo@";

inline std::string undo_trial_manager(std::int64_t revision) {
  return std::string(kUndoTrialPrefix) + std::to_string(revision);
}

// Returns 0 for any other request.
inline std::int64_t undo_trial_revision(std::string_view manager, bool dry_run) {
  if (!dry_run || !manager.starts_with(kUndoTrialPrefix)) return 0;
  return parse_integer<std::int64_t>(manager.substr(kUndoTrialPrefix.size())).value_or(0);
}

}  // namespace skiff::api
