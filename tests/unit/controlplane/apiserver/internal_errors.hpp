#pragma once

#include <algorithm>
#include <string_view>

namespace skiff::test {

// Whether a response refuses one of the malformed requests that upstream answers with status 500.
// Any other 500 is a fault of the server.
inline bool is_upstream_internal_error(std::string_view body) {
  constexpr std::string_view kMessages[] = {
      "failed to create typed patch object",
      "failed to create typed live object",
      "resourceVersion should not be set on objects to be created",
      "metadata.resourceVersion is not a number",
      "is invalid: target.",
      "is invalid: [target.",
      "spec.healthCheckNodePort: Invalid value",
      "invalid name of a RuntimeClass",
      "unknown patch type",
      "merging lists cannot yet",
      "cannot merge lists",
      "lists of lists are not supported",
      "does not contain declared merge key",
      "The order in patch list",
      "list element types are not identical",
      "unable to find api field",
      ", but received ",
  };
  return std::ranges::any_of(
      kMessages, [&](std::string_view message) { return body.find(message) != body.npos; });
}

}  // namespace skiff::test
