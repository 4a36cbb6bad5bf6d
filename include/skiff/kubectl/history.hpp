// `skiff history` and `skiff undo`: who changed what and when, and back to what it was. They speak
// to a running server, like `skiff kubectl`.
#pragma once

#include <string>
#include <vector>

#include "skiff/client/http_client.hpp"

namespace skiff::kubectl {

int history_main(std::vector<std::string> args);
int undo_main(std::vector<std::string> args);

struct UndoQuestion {
  std::string resource;  // "deployments.apps"; "" for everything in the namespace
  std::string name;
  std::string ns;
  std::int64_t to_revision = 0;  // 0: before the last change; a namespace needs one
  bool dry_run = false;          // the server checks what would be written
};
struct UndoReport {
  std::string text;  // what changed, for people
  std::int64_t changes = 0;
  std::vector<std::string> refusals;  // of objects of a namespace
};
// `skiff undo` for whoever is no terminal. Connects as `access` says.
Task<Result<UndoReport>> undo(Env env, client::ClusterAccess access, UndoQuestion question);

}  // namespace skiff::kubectl
