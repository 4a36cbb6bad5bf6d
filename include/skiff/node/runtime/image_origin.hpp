// Tells pulled images from imported ones, which no registry can supply again.
#pragma once

#include <algorithm>
#include <string>

namespace skiff::runtime {

// Whether `tag` ("NAME:TAG") came from a registry: a pull also records "NAME@DIGEST" in `digests`.
bool is_pulled_tag(const std::string& tag, const auto& digests) {
  const std::string prefix = tag.substr(0, tag.rfind(':')) + "@";
  return std::ranges::any_of(digests, [&](const std::string& d) { return d.starts_with(prefix); });
}

// Whether `image`, which has `tags` and `digests`, can be pulled again under all of its names.
bool is_pulled(const auto& image) {
  const auto pulled = [&](const std::string& tag) { return is_pulled_tag(tag, image.digests); };
  return !image.digests.empty() && std::ranges::all_of(image.tags, pulled);
}

}  // namespace skiff::runtime
