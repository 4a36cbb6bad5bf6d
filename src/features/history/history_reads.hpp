// How `skiff history` and `skiff undo` read /skiff/v1/history.
#pragma once

#include "commands.hpp"
#include "skiff/api/record.hpp"

namespace skiff::history {

// One change as /skiff/v1/history reports it.
struct Change {
  std::int64_t revision = 0;
  std::string time;    // RFC 3339; "" when not known
  std::string author;  // "" when not known
  std::string verb;    // created, modified, deleted, kept
  const api::Resource* resource = nullptr;
  api::Value object;
  api::Value previous;                 // null when there was none, or it is no longer kept
  std::string group, version, plural;  // of `resource`

  void json_fields(api::JsonFields& f) {
    f("revision", revision);
    f("verb", verb);
    f.omit_empty("time", time);
    f.omit_empty("author", author);
    f("group", group);
    f("version", version);
    f("resource", plural);
    f.omit_empty("object", object);
    f.omit_empty("previous", previous);
  }
};
// Returns true for changes by system components, which derive from user changes.
bool is_by_system_component(const Change& change);
// Whether the change set the deletionTimestamp.
bool starts_deletion(const Change& change);

// The documents whose differences are shown for a change.
struct ComparedStates {
  api::Value before;
  api::Value after;
};
// Without status and system metadata, unless `show_all`. Returns nullopt for a deletion, and if the
// previous state is not known.
std::optional<ComparedStates> compared_states(const Change& change, bool show_all);

struct History {
  std::vector<Change> changes;  // oldest first
  std::int64_t revision = 0;
  std::int64_t compacted = 0;       // oldest revision that can be read
  std::int64_t complete_after = 0;  // `changes` lacks none after this revision

  void json_fields(api::JsonFields& f) {
    f("revision", revision);
    f("compacted", compacted);
    f("completeAfter", complete_after);
    f("changes", changes);  // last, because the server appends to it
  }
};
// The newest `limit` changes (0: as many as the server sends) in the revisions (after, until].
struct HistoryPage {
  std::int64_t limit = 0;
  std::int64_t after = 0;
  std::int64_t until = 0;   // 0: now
  bool users_only = false;  // the server may leave out the changes by system components
};
// The request for the history of an object or a resource, or without one of a namespace or the
// cluster.
std::string history_path(const client::Ref& subject, HistoryPage page);
// Leaves `resource` null in each change.
Result<History> decode_history(const api::Value& response);

// `named.resource` null: everything in the session's namespace or, with --all-namespaces, in the
// cluster.
Task<Result<History>> fetch_history(Session* session, NamedResource named, HistoryPage page);

using HistoryFetch = std::function<Task<Result<History>>(client::Ref subject, HistoryPage page)>;
using ChangeVisitor = std::function<bool(const Change&)>;
// Calls `visit` with the changes of `subject` in `range`, newest first, until it returns false. The
// changes in a namespace include those of the Namespace itself. Returns the oldest revision that
// can be read.
Task<Result<std::int64_t>> walk_history(HistoryFetch fetch, client::Ref subject, HistoryPage range,
                                        ChangeVisitor visit);
// The same for the whole history of `named`.
Task<Result<std::int64_t>> visit_history(Session* session, NamedResource named,
                                         ChangeVisitor visit);

// Says that the history up to revision `compacted` is gone, and why, as a clause that starts with
// "; ". Empty if the history is complete.
std::string missing_history_note(std::int64_t compacted);

// Times from `first` to `last`, inclusive.
struct TimeSpan {
  WallTime first;
  WallTime last;
};
// Parses a time before `now` ("10m"), an RFC 3339 time, or a second in UTC as `skiff history` shows
// it ("2026-11-24 10:20:41"). Only the last form spans more than an instant.
Result<TimeSpan> parse_past_time(const std::string& text, WallTime now);

}  // namespace skiff::history
