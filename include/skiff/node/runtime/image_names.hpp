// Image name normalization, and pattern matching for registry credentials.
#pragma once

#include <string>
#include <string_view>

#include "skiff/node/runtime/images.hpp"

namespace skiff::runtime {

// Maps Docker Hub's legacy host name to its usual one; returns any other host unchanged.
std::string canonical_registry(std::string_view host);

// Returns the name as its registry knows it: "nginx" is Docker Hub's "library/nginx". Short names
// are unchanged if `default_registry` is "".
ImageReference normalize_reference(ImageReference name, const std::string& default_registry);

// Matches a name such as "eu.images.example:5000/team/web" against a credential pattern such as
// "*.images.example:5000/team". The hosts must have the same number of labels, each matching; the
// ports must be equal; and the pattern's path must be a prefix of the name's.
bool image_matches(std::string_view pattern, std::string_view name);

}  // namespace skiff::runtime
