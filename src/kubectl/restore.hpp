// The pure part of `skiff undo`: computes the writes that restore objects to an earlier state.
#pragma once

#include <string>
#include <vector>

#include "skiff/api/schema.hpp"
#include "skiff/api/value.hpp"

namespace skiff::kubectl {

struct RestoreStep {
  enum class Type : std::uint8_t { create, update, remove };
  Type type = Type::update;
  const api::Resource* resource = nullptr;
  std::string name;
  std::string ns;
  api::Value document;  // the object to write; for remove, the live object
  api::Value before;    // for update, the live object; for create, the deleted one
  // For remove: the UID precondition.
  std::string uid;
  std::string revision;
};

// Returns `was` as an update of `now`. It keeps the current identity, status and immutable fields,
// so that a concurrent write causes a conflict.
api::Value restored(const api::Resource& resource, const api::Value& was, const api::Value& now);

// Returns `was` for recreation, without identity, status and server-assigned fields.
api::Value recreated(const api::Resource& resource, const api::Value& was);

// Whether writing `was` over `now` would change anything but noise.
bool equal_ignoring_volatile(const api::Resource& resource, const api::Value& was,
                             const api::Value& now);

// Returns true if a controller manages the object. Such objects are left to follow their owner.
bool is_controlled(const api::Resource& resource, const api::Value& object);

// Plans the writes that turn `now` into `was` (any kinds in one namespace): creates in dependency
// order, then updates, then deletes. Controlled objects are skipped.
struct Dated {
  const api::Resource* resource = nullptr;
  api::Value object;
};
std::vector<RestoreStep> plan_restore(const std::vector<Dated>& was, const std::vector<Dated>& now);

// The objects of `was` that plan_restore() does not bring back.
struct Omissions {
  std::vector<std::string> finished_jobs;
  std::vector<std::string> replaced_claims;  // a PVC of that name exists, with another volume
};
Omissions find_omissions(const std::vector<Dated>& was, const std::vector<Dated>& now);

}  // namespace skiff::kubectl
