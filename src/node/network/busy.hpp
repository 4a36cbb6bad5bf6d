// Prevents concurrent network operations on the same pod.
#pragma once

#include <fmt/format.h>

#include <set>
#include <string>

#include "skiff/lib/base/result.hpp"

namespace skiff::network {

// Marks a pod as busy until destroyed, unless it already is. Concurrent operations on one pod would
// race on its link.
class OperationGuard {
 public:
  OperationGuard(std::set<std::string>& set, const std::string& id)
      : set_(set), entry_(set.insert(id)), id_(id) {}
  OperationGuard(const OperationGuard&) = delete;
  OperationGuard& operator=(const OperationGuard&) = delete;
  ~OperationGuard() {
    if (entry_.second) set_.erase(id_);
  }
  bool acquired() const { return entry_.second; }

 private:
  std::set<std::string>& set_;
  std::pair<std::set<std::string>::iterator, bool> entry_;
  std::string id_;
};

inline Error busy_error(const std::string& sandbox_id) {
  return {Code::conflict,
          fmt::format("another network operation on pod {} is in progress; try again", sandbox_id)};
}

}  // namespace skiff::network
