// Reads the changes of objects from the store's log.
#pragma once

#include "skiff/controlplane/registry/registry.hpp"

namespace skiff::history {

using store::ItemPtr;
using store::Revision;

// One entry in an object's history.
struct StoredChange {
  enum class Verb : std::uint8_t {
    created,
    modified,
    deleted,
    kept,  // unchanged since before the retained history begins
  };
  Verb verb = Verb::modified;
  Revision revision = 0;
  WallTime time{};     // zero when not known
  std::string author;  // "USER/FIELD-MANAGER" or "USER"; "" when not known
  api::ResourcePtr resource;
  ItemPtr item;                    // state after the change; the last state if deleted
  ItemPtr previous;                // state before it; null if created or already compacted
  Revision previous_revision = 0;  // of that state; 0 if created
};

struct ChangeLogOptions {
  std::size_t limit = 0;    // return only this many of the newest changes; 0: all
  Revision after = 0;       // exclusive start revision, clamped to the retained history
  Revision until = 0;       // 0: now
  bool users_only = false;  // leave out the changes by system components, before `limit` applies
};

struct ChangeLog {
  std::vector<StoredChange> changes;  // oldest first
  Revision revision = 0;              // the store's current revision
  Revision compacted = 0;             // changes up to this revision are compacted
  Revision complete_after = 0;        // no change after this revision was left out
  bool truncated = false;  // older changes were left out, because the objects are too large
};

// Returns the retained changes of one object (target.name), one kind or, without target.resource,
// all non-volatile kinds in target.ns. Checks no permissions.
Task<Result<ChangeLog>> read_change_log(registry::Registry* registry, registry::Target target,
                                        ChangeLogOptions options);

}  // namespace skiff::history
