// `skiff history` shows who changed what and when; `skiff undo` rolls changes back. Like `skiff
// kubectl`, both connect to a running server.
#pragma once

#include "shown_text.hpp"
#include "skiff/features/kubectl/session.hpp"
#include "skiff/program/cmdutil/command_line.hpp"

namespace skiff::history {

using kubectl::NamedResource;
using kubectl::Request;
using kubectl::Session;

Result<int> history_main(cmdutil::CommandLine& line);
Result<int> undo_main(cmdutil::CommandLine& line);

// The flags of each command, except those that select the cluster and the namespace.
struct HistoryOptions {
  enum class Output : std::uint8_t { diff, yaml, json };
  Output output = Output::diff;
  std::int64_t limit = 20;        // 0: all changes
  std::optional<WallTime> since;  // none: the whole history
  bool show_all = false;  // also changes to status and system metadata, and those by controllers
  bool erase = false;
  bool assume_yes = false;  // the erasure may discard the history of all objects
};
struct UndoOptions {
  // At most one of the first four is given.
  std::int64_t to_revision = 0;      // the last change to keep
  std::int64_t before_revision = 0;  // the first change to revert
  std::optional<WallTime> to_time;   // the last instant to keep
  std::int64_t steps = 1;            // the number of changes of one object to revert
  bool keep_later = false;     // revert only the change that follows `to_revision` in one object
  bool only_recreate = false;  // refuse if an object has the name
  bool dry_run = false;        // server-side
  bool allow_empty_volumes = false;
  bool partial = false;     // continue if some objects cannot be restored
  bool assume_yes = false;  // do not ask before deleting objects
  std::string plan;         // the ID that a dry run has returned; "": any plan will do
};

Task<Result<int>> run_history(Session* session, HistoryOptions options);
Task<Result<int>> run_erase(Session* session, HistoryOptions options);
Task<Result<int>> run_undo(Session* session, UndoOptions options);

// The one object that TYPE NAME or TYPE/NAME in `arguments` names; with `allow_type_only` also
// TYPE.
Result<NamedResource> single_name(const std::vector<NamedResource>& names, bool allow_type_only);

}  // namespace skiff::history
