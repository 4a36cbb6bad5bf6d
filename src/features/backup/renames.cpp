#include "renames.hpp"

#include <filesystem>

#include "skiff/lib/base/atomic_file.hpp"
#include "skiff/lib/base/print.hpp"

namespace skiff::backup {

Renames::~Renames() {
  for (auto it = done_.rbegin(); it != done_.rend(); ++it) {
    if (const Result<void> undone = files::rename_durably(it->second, it->first); !undone)
      print_err("warning: {}\n", undone.error().message);
  }
}

Result<void> Renames::move(const std::string& from, const std::string& to) {
  Result<void> moved = files::rename_durably(from, to);
  // After a failure to flush, the name has changed too.
  if (moved || (!is_name_taken(from) && is_name_taken(to))) done_.emplace_back(from, to);
  return moved;
}

bool is_name_taken(const std::string& path) {
  std::error_code ec;
  return std::filesystem::exists(std::filesystem::symlink_status(path, ec));
}

}  // namespace skiff::backup
