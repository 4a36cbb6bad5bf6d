// `skiff history` shows who changed what and when; `skiff undo` rolls changes back. Like `skiff
// kubectl`, both connect to a running server.
#pragma once

#include <string>
#include <vector>

#include "skiff/client/http_client.hpp"
#include "skiff/kubectl/kubectl.hpp"

namespace skiff::kubectl {

int history_main(std::vector<std::string> args, ClusterResolver resolver);
int undo_main(std::vector<std::string> args, ClusterResolver resolver);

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

}  // namespace skiff::kubectl
