// Keeps the small files that a start or a repair replaces or removes: secret ones in
// DATA_DIR/pki/.damaged, the others in DATA_DIR/damaged/files. All functions block.
#pragma once

#include <string>
#include <string_view>
#include <vector>

#include "skiff/lib/base/result.hpp"

namespace skiff::daemon {

// Each reason has a series of its own for each name, so that garbage and routine renewals never
// displace a version that has worked. A series has its first two and its last six versions.
enum class Kept : std::uint8_t {
  damaged,
  replaced,  // somebody has written it, or has written another version in its place
  renewed,   // skiff has written both it and its successor
};

// Whether the file with this name in the data directory may hold a key.
bool is_secret_file(std::string_view name);

// Returns the path of the kept version, which is an earlier one if that has the same content.
// `name` is the file's in the data directory.
Result<std::string> keep_text(const std::string& data_dir, std::string_view name,
                              std::string_view text, Kept reason);
// The same for the file at `path`, even if it is unreadable or no data can be written. The caller
// then renames another file over it, or removes it.
Result<std::string> keep_file(const std::string& data_dir, std::string_view name,
                              const std::string& path, Kept reason);

// The contents of one series, oldest first.
std::vector<std::string> read_kept_files(const std::string& data_dir, std::string_view name,
                                         Kept reason);
// Removes all kept versions of the file and of its copy.
void discard_kept_files(const std::string& data_dir, std::string_view name);

}  // namespace skiff::daemon
