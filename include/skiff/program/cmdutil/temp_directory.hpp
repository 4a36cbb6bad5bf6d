// A directory in $TMPDIR that is removed with its content when this is destroyed.
#pragma once

#include <cerrno>
#include <cstdlib>
#include <filesystem>
#include <string>
#include <utility>

#include "skiff/lib/base/result.hpp"
#include "skiff/program/cmdutil/local_user.hpp"

namespace skiff::cmdutil {

class TempDirectory {
 public:
  // The directory's name starts with `name`. Its path is absolute.
  static Result<TempDirectory> create(const std::string& name) {
    const std::string parent = getenv_or_empty("TMPDIR");
    std::error_code ec;
    std::string path = std::filesystem::absolute(parent.empty() ? "/tmp" : parent, ec);
    path += "/" + name + "-XXXXXX";
    if (::mkdtemp(path.data()) == nullptr) return errno_error(errno, "failed to create " + path);
    return TempDirectory(std::move(path));
  }

  TempDirectory(TempDirectory&& other) noexcept : path_(std::exchange(other.path_, "")) {}
  TempDirectory& operator=(TempDirectory&&) = delete;
  TempDirectory(const TempDirectory&) = delete;
  TempDirectory& operator=(const TempDirectory&) = delete;
  ~TempDirectory() {
    std::error_code ec;
    if (!path_.empty()) std::filesystem::remove_all(path_, ec);
  }

  const std::string& path() const { return path_; }

 private:
  explicit TempDirectory(std::string path) : path_(std::move(path)) {}

  std::string path_;
};

}  // namespace skiff::cmdutil
