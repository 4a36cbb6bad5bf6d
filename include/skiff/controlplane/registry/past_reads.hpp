// Tells which reads return earlier versions of objects, so that the API server can authorize them.
#pragma once

#include "skiff/controlplane/registry/registry.hpp"

namespace skiff::registry {

// The revision that a get or a list (also that of a deletecollection) is served at, or that a watch
// replays changes from. 0 if it shows only current objects, or if the read will reject `options`.
Revision get_revision(const ListOptions& options);
Revision list_revision(const ListOptions& options);
Revision watch_revision(const ListOptions& options);

// The Code::expired errors that these reads return for a compacted revision.
Error read_expired(const ListOptions& options);
Error watch_expired(Revision requested, Revision oldest);

}  // namespace skiff::registry
