// Documents of built-in kinds can differ as JSON and still be the same object to Kubernetes, which
// compares Go structs (apimachinery's equality.Semantic) and stores them as protobuf.
#pragma once

#include "skiff/api/schema.hpp"
#include "skiff/api/value.hpp"

namespace skiff::api {

enum class Equivalence : std::uint8_t {
  // What protobuf cannot distinguish: an empty list, map or byte string from an absent one, and
  // the kind and apiVersion of a nested object.
  encoding,
  // Also quantities of the same value, such as 1Gi and 1073741824.
  semantic,
};

// Rewrites each part of `doc` that is equivalent to the same part of `reference` as `reference` has
// it, so that == sees only real changes. Both are decoded documents of `type`; list items are
// paired by position. Custom resources are left as they are. Returns whether `doc` changed.
bool align_equivalent(const Type& type, Value& doc, const Value& reference,
                      Equivalence equivalence);

}  // namespace skiff::api
