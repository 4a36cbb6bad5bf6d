// Unpacking one layer into a directory that can be an overlayfs lowerdir.
//
// Layers are untrusted: paths cannot escape the directory (parents are resolved beneath it, links
// in them too), the only device nodes are those that every container has, extended attributes are
// limited to user.*, ACLs and file capabilities, and the free disk bounds the size. Whiteouts (OCI
// image-spec, layer.md) are converted to overlayfs format: a 0/0 character device for a removed
// name, the xattr overlay.opaque for a replaced directory. Where the file system refuses those,
// they stay marker files (layer_stack.hpp).
#pragma once

#include <cstdint>
#include <functional>
#include <span>
#include <string>

#include "skiff/node/runtime/images.hpp"

namespace skiff::runtime {

// Returns the next chunk of a layer blob, which is empty at EOF. The data stays valid until the
// next call.
using ByteSource = std::function<Result<std::span<const char>>()>;

struct UnpackedLayer {
  std::string diff_id;     // sha256 hex of the tar, once decompressed
  std::uint64_t size = 0;  // bytes of file content
};

// `directory` exists and is empty. Plain tar, gzip, zstd, xz or bzip2. Reads all of `source` if it
// succeeds. Blocking.
Result<UnpackedLayer> unpack_layer(const ByteSource& source, const std::string& directory,
                                   const UnpackLimits& limits);

// The same in a child process, which runs unpack_main() and can access nothing outside `jail`. The
// layer is unpacked into the existing, empty directory `jail` + kJailedLayer. Blocking.
inline constexpr const char* kJailedLayer = "/layer";
Result<UnpackedLayer> unpack_layer_confined(const ByteSource& source, const std::string& jail,
                                            const UnpackLimits& limits);

// Reads from a blocking descriptor, which must stay open.
ByteSource read_from(int fd);

}  // namespace skiff::runtime
