// Builds JSON merge patches (RFC 7386), in which null removes a member.
#pragma once

#include <string>

#include "skiff/api/editors/meta.hpp"

namespace skiff::api {

// Makes the patch set an annotation, or remove it if `value` is empty.
inline void patch_annotation(Editor<metav1::ObjectMeta> patch, std::string_view key,
                             const std::string& value) {
  Value annotations = patch.view().annotations().json();
  annotations.set(key, value.empty() ? Value() : Value(value));
  patch.set_annotations(MapView<std::string>(annotations));
}

}  // namespace skiff::api
