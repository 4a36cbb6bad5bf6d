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
  bool dry_run = false;          // server-side dry run
};
struct UndoReport {
  std::string text;  // human-readable summary of the changes
  std::int64_t changes = 0;
  std::vector<std::string> rejections;  // per-object errors when undoing a namespace
};
// Programmatic form of `skiff undo --partial`, for callers that show a dry run first. Connects
// using `access`.
Task<Result<UndoReport>> undo(Env env, client::ClusterAccess access, UndoRequest request);

}  // namespace skiff::history
