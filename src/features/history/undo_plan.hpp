// What `skiff undo` is going to write. Making a plan changes nothing.
#pragma once

#include "commands.hpp"
#include "restore.hpp"

namespace skiff::history {

// Its text is in whole lines, unless stated otherwise.
struct UndoPlan {
  std::string subject;  // "namespace shop" or "configmap/settings"
  bool whole_namespace = false;
  std::int64_t revision = 0;       // that is restored
  std::vector<RestoreStep> steps;  // removals come last
  // Objects, as they were, whose owner references are restored before the removals.
  std::vector<ResourceObject> owned;
  std::string owners;        // what becomes of those references
  std::string notes;         // about what is left as it is
  std::string lost_volumes;  // an obstacle without --allow-empty-volumes
  std::string lost_kinds;    // an obstacle without --partial
};

// Plans the undo of what the session's arguments name. Every step has had a server-side dry run.
Task<Result<UndoPlan>> plan_undo(Session* session, UndoOptions options);

// The line for a step, followed by `suffix`. For an update, its differences follow.
std::string describe_step(const RestoreStep& step, std::string_view suffix);

// Two plans with the same ID make the same changes to the same objects. It does not depend on their
// status, or on objects that the plan leaves alone.
std::string plan_id(const UndoPlan& plan);

}  // namespace skiff::history
