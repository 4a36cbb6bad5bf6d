// Declares the tables that the schema compiler generates in the build directory.
#pragma once

#include "skiff/api/emulation.hpp"

namespace skiff::api::tables {

struct ReleaseTables {
  Release release;
  std::span<const Resource> resources;
  std::span<const Type* const> types;
};

extern const std::span<const ReleaseTables> releases;  // from kOldestRelease to kNewestRelease

inline const ReleaseTables& of(Release release) { return releases[index_of(release)]; }

}  // namespace skiff::api::tables
