// `skiff undo` for other features.
#pragma once

#include <string>
#include <vector>

#include "skiff/api/client/http_client.hpp"

namespace skiff::history {

struct UndoRequest {
  std::string resource;  // "deployments.apps"; "" for everything in the namespace
  std::string name;
  std::string ns;
  std::int64_t to_revision = 0;  // 0: before the last change; required for a whole namespace
  bool keep_later = false;       // revert only the object's change that follows `to_revision`
  bool only_recreate = false;    // refuse if an object has the name
  bool dry_run = false;          // server-side dry run
  std::string plan;              // from the report of the dry run; required unless this is one
};
struct UndoReport {
  std::string text;  // human-readable summary of the changes
  std::int64_t changes = 0;
  std::vector<std::string> deletions;   // of a dry run: the objects that it would delete
  std::vector<std::string> rejections;  // per-object errors when undoing a namespace
  std::string plan;  // of a dry run: identifies its changes; "" if they cannot all be made
};
// Programmatic form of `skiff undo --dry-run` and `skiff undo --plan`. Connects using `access`.
// Fails with conflict if the changes would differ from those of the dry run.
Task<Result<UndoReport>> undo(Env env, client::ClusterAccess access, UndoRequest request);

}  // namespace skiff::history
