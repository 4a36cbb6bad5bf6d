// Renames that take effect together.
#pragma once

#include <string>
#include <vector>

#include "skiff/lib/base/result.hpp"

namespace skiff::backup {

// Unless commit() was called, the destructor undoes them. All calls block.
class Renames {
 public:
  Renames() = default;
  ~Renames();
  Renames(const Renames&) = delete;
  Renames& operator=(const Renames&) = delete;

  // As files::rename_durably(). `to` must not exist.
  Result<void> move(const std::string& from, const std::string& to);
  void commit() noexcept { done_.clear(); }

 private:
  std::vector<std::pair<std::string, std::string>> done_;
};

// Also true for a link that leads nowhere.
bool is_name_taken(const std::string& path);

}  // namespace skiff::backup
