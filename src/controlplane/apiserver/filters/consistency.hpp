// Decides which requests need the read barrier when several servers share the store. Credentials,
// roles and CRDs are stored too, so the barrier precedes authentication and routing, and handlers
// then read the local copy (docs/decisions/0058-one-commit-pipeline.md).
#pragma once

#include "request/context.hpp"

namespace skiff::apiserver {

enum class Freshness : std::uint8_t {
  // The barrier comes first, and the request fails without it.
  required,
  // The same while there is a quorum. Without one, the local copy is served and marked as stale.
  preferred,
  // The request accepts the local copy, or is a write, for which the registry catches up if needed.
  optional,
};

Freshness freshness_of(const registry::Registry& registry, const Context& c);

// Whether the outcome of a request's authentication can depend on the store.
bool has_credentials(const http::Request& request);

// For a request that the local copy allows: whether it may go on although that copy may be behind.
bool may_skip_barrier(registry::Registry& registry, const Context& c);

}  // namespace skiff::apiserver
