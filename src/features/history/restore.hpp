// The pure part of `skiff undo`: computes the writes that restore objects to an earlier state.
#pragma once

#include <map>
#include <optional>
#include <string>
#include <vector>

#include "skiff/api/schema.hpp"
#include "skiff/api/value.hpp"
#include "skiff/lib/base/result.hpp"

namespace skiff::history {

// The number of attempts at a write if only the object's status keeps changing.
inline constexpr int kMaxUndoAttempts = 10;

struct RestoreStep {
  enum class Type : std::uint8_t { create, update, remove };
  Type type = Type::update;
  const api::Resource* resource = nullptr;
  std::string name;
  std::string ns;
  api::Value document;       // the object to write; for remove, the live object
  api::Value before;         // for update, the live object; for create, the deleted one
  bool sets_owners = false;  // an update writes the owner references of `document` too
  std::vector<std::string> dependents = {};  // the objects that a removal also deletes, as shown
  std::optional<Error> refusal = {};         // of its dry run
};

// Returns `earlier` as an update of `live`. It keeps the current identity, status and immutable
// fields, so that a concurrent write causes a conflict. The restored fields get their earlier
// managers.
api::Value document_for_update(const api::Resource& resource, const api::Value& earlier,
                               const api::Value& live);

// Returns `earlier` for recreation, without identity, status, owners and server-assigned fields.
api::Value document_for_create(const api::Resource& resource, const api::Value& earlier);

// `object` without the fields that an undo does not restore.
api::Value restorable_fields(const api::Resource& resource, const api::Value& object);
// Whether `earlier` and `live` agree in every field that an undo restores.
bool equal_in_restorable_fields(const api::Resource& resource, const api::Value& earlier,
                                const api::Value& live);

struct ResourceObject {
  const api::Resource* resource = nullptr;
  api::Value object;
};
// Equal for objects of the same resource, namespace and name.
std::string key_of(const ResourceObject& object);

// Returns true for the objects that hold nothing but what their controller derives from others,
// such as the pods of a ReplicaSet. A controller's Secrets, for example, may hold generated data.
bool is_derived(const ResourceObject& object);

// Returns those of `objects` that have the object with this UID as a direct or indirect owner.
std::vector<ResourceObject> dependents_of(const std::string& uid,
                                          const std::vector<ResourceObject>& objects);

// Plans the writes that turn `live` into `earlier`: creates in dependency order, dependents before
// their owners, then updates, then deletes. Objects that have a controller are not deleted.
std::vector<RestoreStep> plan_restore(const std::vector<ResourceObject>& earlier,
                                      const std::vector<ResourceObject>& live);

// Why an object that is missing or has changed is not restored.
enum class Omission : std::uint8_t {
  derived,       // see is_derived(); also a StatefulSet's PVC that had no volume
  controlled,    // it still exists, and its controller may depend on its current state
  finished_job,  // it would run again
  terminating,   // it can be recreated only after its deletion has completed
};
// Everything in `earlier` that plan_restore() does not restore.
struct Omissions {
  std::map<const ResourceObject*, Omission> objects;  // points into `earlier`
  std::vector<std::string> replaced_claims;  // a PVC of that name exists, with another volume
};
Omissions find_omissions(const std::vector<ResourceObject>& earlier,
                         const std::vector<ResourceObject>& live);

}  // namespace skiff::history
