// Names of images as registries and those who hold credentials for them understand them.
#pragma once

#include <string>
#include <string_view>

#include "skiff/runtime/images.hpp"

namespace skiff::runtime {

// Maps Docker Hub's legacy host name to its usual one; returns any other host unchanged.
std::string canonical_registry(std::string_view host);

// As its registry calls it: "nginx" is docker.io's "library/nginx". Short names stay what they are
// when `default_registry` is "".
ImageReference at_registry(ImageReference name, const std::string& default_registry);

// Whether a name such as "eu.images.example:5000/team/web" is meant by
// "*.images.example:5000/team": as many parts of the host, each of which matches; the same port; a
// path that begins so. Credentials are assigned this way.
bool image_matches(std::string_view pattern, std::string_view name);

}  // namespace skiff::runtime
