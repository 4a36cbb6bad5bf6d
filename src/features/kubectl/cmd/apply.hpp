// Applies one document, for apply and diff.
#pragma once

#include "skiff/features/kubectl/session.hpp"

namespace skiff::kubectl {

struct Applied {
  std::string operation;  // created, configured, unchanged or serverside-applied
  api::Value object;
};
// `object` is from find_manifests().
Task<Result<Applied>> apply_one(Session* session, api::Value object);

}  // namespace skiff::kubectl
