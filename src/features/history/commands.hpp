// `skiff history` shows who changed what and when; `skiff undo` rolls changes back. Like `skiff
// kubectl`, both connect to a running server.
#pragma once

#include "skiff/kubectl/session.hpp"

namespace skiff::history {

using kubectl::ClusterResolver;
using kubectl::display_name;
using kubectl::Named;
using kubectl::Request;
using kubectl::Session;

int history_main(std::vector<std::string> args, ClusterResolver resolver);
int undo_main(std::vector<std::string> args, ClusterResolver resolver);

Task<Result<int>> run_history(Session* session);
Task<Result<int>> run_undo(Session* session);

// The one object that TYPE NAME or TYPE/NAME in `words` names; with `kind_alone` also TYPE.
Result<Named> parse_one(const std::vector<std::string>& words, bool kind_alone);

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
bool by_component(const Change& change);
struct History {
  std::vector<Change> changes;  // oldest first
  std::int64_t revision = 0;
  std::int64_t compacted = 0;  // oldest revision that can be read
};
// `named.resource` null: everything in the session's namespace.
Task<Result<History>> fetch_history(Session* session, Named named, std::int64_t limit);

}  // namespace skiff::history
