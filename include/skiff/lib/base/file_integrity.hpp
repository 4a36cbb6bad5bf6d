// What is needed to notice that a file has changed on the disk.
#pragma once

#include <functional>
#include <string>
#include <string_view>

#include "skiff/lib/base/result.hpp"

namespace skiff::files {

inline constexpr std::size_t kUncachedChunkBytes = 128U << 10U;

// Reads a file from the device instead of the page cache, and leaves its access time alone if the
// process may. `each` gets chunks of kUncachedChunkBytes, except for the last, and returns whether
// to go on. Blocks. Errors are as in files.hpp.
Result<void> read_uncached(const std::string& path,
                           const std::function<bool(std::string_view)>& each);
Result<std::string> read_uncached(const std::string& path, std::size_t max_bytes = 4U << 20U);

// Whether a read has failed because the file is lost, and not because of a passing shortage.
bool is_lost(const Error& error);

// Adds the last member "checksum" to the compact text of a JSON object that has other members.
std::string with_checksum(std::string json);
// False if `json` has a checksum that does not match. Release 0.1.0 wrote none.
bool matches_checksum(std::string_view json);

}  // namespace skiff::files
