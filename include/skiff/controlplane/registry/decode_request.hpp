// Decoding for requests that look like a create but store nothing, such as access reviews.
#pragma once

#include "skiff/controlplane/registry/registry.hpp"

namespace skiff::registry {

// Decodes `doc` in place as the kind of `target`, by the rules of a create: checks and sets its
// kind, apiVersion and namespace, and treats unknown fields as `context` asks. Returns bad_request
// if it is not of that kind. Uses no shared state.
Result<void> decode_request(const Target& target, api::Value& doc, const WriteContext& context);

}  // namespace skiff::registry
