// The versions of skiff's own records and directories. docs/reference/formats.md lists every stored
// format, also those of the store, which have their version in a binary header.
//
// A file or a directory that states no version has version 1. Raise a version only for a change
// that the previous release must not read; that release ignores members that it does not know.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>

#include "skiff/lib/base/result.hpp"

namespace skiff::formats {

// The member of a JSON or YAML record that states its version.
inline constexpr const char* kVersionMember = "formatVersion";
// The file that states the version of a directory.
inline constexpr const char* kVersionFile = "format-version";

// Unlike damage, this must not be repaired: the data is intact, and a newer skiff reads it.
inline constexpr ErrorReason kNewerFormat{"NewerFormat"};

struct StoredFormat {
  std::string_view name;
  std::int64_t version;  // that this build writes, and the newest that it reads

  // Fails with method_not_allowed and kNewerFormat if `found` is newer. The error names `path`.
  Result<void> check(std::int64_t found, std::string_view path) const;

  // Adds the first member kVersionMember to the compact text of a JSON object with other members.
  std::string with_version(std::string json) const;

  // Like check(), for the kVersionFile of `directory`. A missing or damaged one passes. Blocks.
  Result<void> check_directory(const std::string& directory) const;
  // Writes that file, but never lowers its version. A failure is harmless for version 1. Blocks.
  void mark_directory(const std::string& directory) const;
};

// The JSON files directly in a data directory, by their names.
inline constexpr StoredFormat kAgentRecord{"agent.json", 1};
inline constexpr StoredFormat kManifestRecord{"manifests.json", 1};
inline constexpr StoredFormat kNodeRecord{"node.json", 1};
inline constexpr StoredFormat kOwnerRecord{"owner.json", 1};
inline constexpr StoredFormat kServerRecord{"server.json", 1};
inline constexpr StoredFormat kDataDirectoryRecords[] = {kAgentRecord, kManifestRecord, kNodeRecord,
                                                         kOwnerRecord, kServerRecord};

inline constexpr StoredFormat kCheckpoint{"checkpoint", 1};
inline constexpr StoredFormat kClusterSettings{"cluster.yaml", 1};
inline constexpr StoredFormat kHostChanges{"host-changes", 1};
inline constexpr StoredFormat kImageCache{"image cache", 1};
inline constexpr StoredFormat kImageCacheExport{"image cache export", 1};
inline constexpr StoredFormat kImageStoreSettings{"local-node.json", 1};
inline constexpr StoredFormat kOfflineCache{"offline cache", 1};

}  // namespace skiff::formats
