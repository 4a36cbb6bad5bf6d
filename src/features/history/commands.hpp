// `skiff history` shows who changed what and when; `skiff undo` rolls changes back. Like `skiff
// kubectl`, both connect to a running server.
#pragma once

#include "skiff/kubectl/session.hpp"

namespace skiff::history {

using kubectl::ClusterResolver;
using kubectl::display_name;
using kubectl::NamedResource;
using kubectl::Request;
using kubectl::Session;

int history_main(std::vector<std::string> args, ClusterResolver resolver);
int undo_main(std::vector<std::string> args, ClusterResolver resolver);

// The flags of each command, except those that select the cluster and the namespace.
struct HistoryOptions {
  std::string output;       // "" or "diff", "yaml", "json"
  std::int64_t limit = 20;  // 0: all changes
  bool show_all = false;    // also changes to status and system metadata, and those by controllers
};
struct UndoOptions {
  std::int64_t to_revision = 0;  // 0: before the last change
  bool dry_run = false;          // server-side
  bool allow_empty_volumes = false;
  bool partial = false;     // continue if some objects cannot be restored
  bool assume_yes = false;  // do not ask before deleting PersistentVolumeClaims
};

Task<Result<int>> run_history(Session* session, HistoryOptions options);
Task<Result<int>> run_undo(Session* session, UndoOptions options);

// The one object that TYPE NAME or TYPE/NAME in `arguments` names; with `allow_type_only` also
// TYPE.
Result<NamedResource> parse_single_name(const std::vector<std::string>& arguments,
                                        bool allow_type_only);

// One change as /skiff/v1/history reports it.
struct Change {
  std::int64_t revision = 0;
  std::string time;    // RFC 3339; "" when not known
  std::string author;  // "" when not known
  std::string verb;    // created, modified, deleted, kept
  const api::Resource* resource = nullptr;
  api::Value object;
  api::Value previous;  // null when there was none, or it is no longer kept
};
// Returns true for changes by system components, which derive from user changes.
bool is_by_system_component(const Change& change);
// Whether the change set the deletionTimestamp.
bool starts_deletion(const Change& change);
struct History {
  std::vector<Change> changes;  // oldest first
  std::int64_t revision = 0;
  std::int64_t compacted = 0;  // oldest revision that can be read
};
// `named.resource` null: everything in the session's namespace.
Task<Result<History>> fetch_history(Session* session, NamedResource named, std::int64_t limit);

}  // namespace skiff::history
