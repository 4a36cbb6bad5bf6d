// Declares the tables that the schema compiler generates in the build directory.
#pragma once

#include "skiff/api/schema.hpp"
#include "skiff/api/version.hpp"

namespace skiff::api::tables {

struct ReleaseTables {
  Release release;
  std::span<const Resource> resources;
  std::span<const Type* const> types;
};

extern const std::span<const ReleaseTables> releases;  // from kOldestRelease to kNewestRelease

inline const ReleaseTables& of(Release release) {
  return releases[static_cast<std::size_t>(release.minor - kOldestRelease.minor)];
}

}  // namespace skiff::api::tables
