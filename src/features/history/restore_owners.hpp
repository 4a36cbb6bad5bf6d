// The part of `skiff undo` that deals with owner references.
//
// A recreated owner has a new UID, and its operator would at once replace missing dependents, for
// example by a Secret with a new password. So dependents are created first, without owner
// references, and get them when the owners exist.
#pragma once

#include "restore_reads.hpp"

namespace skiff::history {

// The direct and indirect dependents of a deleted object.
struct Dependents {
  std::vector<ResourceObject> deleted;       // as they were
  std::vector<ResourceObject> replacements;  // current objects that have the name of a deleted one
  std::vector<ResourceObject> surviving;     // as they were; without those that is_derived()
  std::string warnings;                      // whole lines
};
// Fails if the garbage collector is still deleting one of them.
Task<Result<Dependents>> find_dependents(Session* session, std::string owner_uid, UndoScope scope,
                                         std::int64_t revision);

struct OwnerChange {
  std::string lines;  // whole lines that describe the result; "" if there was nothing to do
  api::Value before;
  api::Value after;  // null if nothing was written
};
// Gives the current object with the name of `earlier` the owner references of `earlier`, each with
// the UID that the object of that name has now.
Task<Result<OwnerChange>> restore_owners(Session* session, const ResourceObject* earlier);
// The lines that restore_owners() would return after `steps`. Writes nothing.
Task<Result<std::string>> preview_owners(Session* session, const ResourceObject* earlier,
                                         std::span<const RestoreStep> steps);

}  // namespace skiff::history
