// How `skiff undo` reads objects, now and at earlier revisions.
#pragma once

#include "commands.hpp"
#include "restore.hpp"

namespace skiff::history {

inline constexpr const char* kCrdsPath = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions";

// GETs a path, which may have a query. Returns null if it is not found.
Task<Result<api::Value>> read_document(Session* session, std::string path);

// Returns a custom resource in its storage version, because the others may lack fields. Returns
// `resource` if it is built in, that version is not served, or the user may not read the CRD.
Task<Result<const api::Resource*>> in_storage_version(Session* session,
                                                      const api::Resource* resource);
// The query for a read at `revision`.
std::string exact_revision_query(std::int64_t revision);

enum class UndoScope : std::uint8_t { session_namespace, cluster_scoped, everything };

struct ObjectSet {
  std::vector<ResourceObject> objects;
  std::string warnings;                 // whole lines, about kinds whose objects cannot be restored
  std::vector<std::string> unreadable;  // the resources whose list failed
  std::optional<Error> error;           // of the first of them
};
// Lists every kind that has a history and can be created, at `revision` (0: latest).
Task<Result<ObjectSet>> read_objects(Session* session, UndoScope scope, std::int64_t revision);

}  // namespace skiff::history
