// A folder in which a suite keeps the servers that it downloads, while skiff's links are in it.
// Links that stayed there would make every later run test skiff, even one without `skiff envtest`.
#pragma once

#include <filesystem>
#include <string>

#include "skiff/lib/base/result.hpp"
#include "skiff/lib/base/unique_fd.hpp"

namespace skiff::envtest {

class BorrowedDirectory {
 public:
  explicit BorrowedDirectory(std::filesystem::path path) : path_(std::move(path)) {}
  BorrowedDirectory(const BorrowedDirectory&) = delete;
  BorrowedDirectory& operator=(const BorrowedDirectory&) = delete;
  // Leaves the folder as it was.
  ~BorrowedDirectory();

  // Creates the folder if necessary, waits until no other process has borrowed it, and undoes the
  // changes of a borrower that was killed.
  Result<void> borrow();
  // Moves the file `name` away, if it exists, so that the caller can create another.
  Result<void> set_aside(const std::string& name) const;

 private:
  Result<void> lock();
  Result<void> put_back() const;

  std::filesystem::path path_;
  UniqueFd lock_;
  bool created_ = false;
  bool was_read_only_ = false;
};

}  // namespace skiff::envtest
