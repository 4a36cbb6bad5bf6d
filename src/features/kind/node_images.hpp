// The Kubernetes versions of node images, which are all that skiff uses of them. Functions block.
#pragma once

#include <string>
#include <string_view>

#include "skiff/api/version.hpp"
#include "skiff/lib/base/result.hpp"

namespace skiff::kind {

// For an image of record_node_image(), or "kindest/node:v1.35.2@sha256:...", also from a mirror.
// Fails for other images, and for a release that skiff lacks. The patch version is not emulated.
Result<api::Release> release_of_image(std::string_view image);

// In place of `kind build node-image`: remembers, in the user's cache, that `image` stands for the
// published release `version`.
Result<api::Release> record_node_image(std::string_view image, std::string_view version);

}  // namespace skiff::kind
