// The changes that `skiff history` lists, a page at a time, for other features.
#pragma once

#include "skiff/api/client/http_client.hpp"
#include "skiff/features/history/fields.hpp"

namespace skiff::history {

struct ChangeSearch {
  client::Ref subject;  // an object, a resource, or without one a namespace or the cluster
  std::string words;    // each must occur in what is shown of a change, in any case
  bool with_controllers = false;
  bool with_fields = false;
  std::int64_t after = 0;  // only the revisions (after, until]
  std::int64_t until = 0;  // 0: now
  std::int64_t limit = 1;  // exceeded only to complete a revision
};

struct ShownChange {
  std::int64_t revision = 0;
  std::string time;    // RFC 3339; "" when not known
  std::string author;  // "" when not known
  std::string verb;    // created, modified, deleted (also if finalizers delay that), kept
  std::string group, plural, kind, ns, name;
  std::vector<ShownField> fields;

  void json_fields(api::JsonFields& f) {
    f("revision", revision);
    f("time", time);
    f("author", author);
    f("verb", verb);
    f("group", group);
    f("plural", plural);
    f("kind", kind);
    f("namespace", ns);
    f("name", name);
    f("fields", fields);
  }
};

struct FoundChanges {
  std::vector<ShownChange> changes;  // newest first
  std::int64_t revision = 0;         // of the cluster, when the search began
  std::int64_t compacted = 0;        // the oldest revision that can be read
  std::int64_t more_until = 0;       // `until` for the next page; 0 if there is none

  void json_fields(api::JsonFields& f) {
    f("changes", changes);
    f("revision", revision);
    f("compacted", compacted);
    f("moreUntil", more_until);
  }
};

// Leaves out changes to status and system metadata. A server without quorum may answer.
Task<Result<FoundChanges>> search_changes(client::HttpClient* client, ChangeSearch search);

}  // namespace skiff::history
