// Generic ephemeral volumes (KEP-1698): each gets a PersistentVolumeClaim (PVC) owned by its pod,
// from any StorageClass.
#pragma once

#include "controller.hpp"
#include "objects.hpp"

namespace skiff::controllers {

// The claims of a pod's ephemeral volumes, owned by it. Pure.
std::vector<Value> ephemeral_claims(const api::Object& pod);

// NAMESPACE/NAME of all claims a pod mounts, these among them.
std::vector<std::string> claims_of(const api::Object& pod);

std::unique_ptr<Controller> make_ephemeral_volume(Context context, const Options& options);
std::unique_ptr<Controller> make_attributes_class_protection(Context context,
                                                             const Options& options);

}  // namespace skiff::controllers
