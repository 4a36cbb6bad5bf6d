// The input of -f: files, directories, patterns, URLs and standard input.
#pragma once

#include "skiff/features/kubectl/manifest_text.hpp"
#include "skiff/features/kubectl/session.hpp"

namespace skiff::kubectl {

inline constexpr std::size_t kMaxManifestBytes = 256U << 20U;

// The documents of a file, a directory or a pattern, in the order of the paths. Blocks.
Result<std::vector<api::Value>> read_manifests(const std::string& path, bool recursive);

// The documents of -f that match --selector, each with its namespace. Fails if any source cannot
// be read to its end. Documents of kinds that the server lacks are reported and left out, as are
// those without a name unless the verb is create.
Task<Result<std::vector<api::Value>>> find_manifests(Session* session);

}  // namespace skiff::kubectl
