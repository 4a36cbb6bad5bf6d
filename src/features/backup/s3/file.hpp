// A file that is read in parts or written sequentially. All calls block.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>

#include "skiff/lib/base/result.hpp"
#include "skiff/lib/base/unique_fd.hpp"

namespace skiff::s3 {

class File {
 public:
  Result<void> open(const std::string& path);  // to read
  // Opens for writing at offset `from`, with mode 0600. With 0, the file is recreated.
  Result<void> resume(const std::string& path, std::uint64_t from);
  // Reads exactly `bytes` bytes or fails. The file must not change meanwhile.
  Result<std::string> read(std::uint64_t from, std::size_t bytes) const;
  Result<void> append(std::string_view bytes);
  Result<void> sync();

 private:
  std::string path_;
  UniqueFd fd_;
};

}  // namespace skiff::s3
