// Atomic file creation: the file gets its name only once it is complete and durable. All calls
// block.
#pragma once

#include <string>
#include <string_view>

#include "skiff/base/result.hpp"

namespace skiff::app {

class NewFile {
 public:
  explicit NewFile(std::string path) : path_(std::move(path)), part_(path_ + ".part") {}
  ~NewFile();  // without keep(), nothing is left behind
  NewFile(const NewFile&) = delete;
  NewFile& operator=(const NewFile&) = delete;

  Result<void> open();  // mode 0600
  Result<void> write(std::string_view bytes);
  Result<void> sync();
  Result<void> keep();                                        // after sync()
  const std::string& part() const noexcept { return part_; }  // the temporary name

 private:
  std::string path_;
  std::string part_;
  int fd_ = -1;
  bool kept_ = false;
};

}  // namespace skiff::app
