// The backup feature's endpoints (docs/guides/backup-and-restore.md):
//   GET /skiff/v1/state      every object at one revision (?revision=N), as JSON lines
//   GET /skiff/v1/snapshot   takes a snapshot and streams its file
//   GET /skiff/v1/snapshots  retained snapshots and the schedule; POST takes a new one
#pragma once

#include "skiff/controlplane/apiserver/extensions.hpp"

namespace skiff::backup {

class ServerSnapshots;

// The arguments must outlive the routes.
std::vector<apiserver::Route> backup_routes(registry::Registry* registry,
                                            ServerSnapshots* snapshots);

}  // namespace skiff::backup
