// As much of tar (POSIX ustar, with GNU's long names) as `kubectl cp` needs: files and directories.
#pragma once

#include <cstdint>
#include <functional>
#include <string>
#include <string_view>

#include "skiff/base/result.hpp"

namespace skiff::kubectl {

struct TarEntry {
  std::string name;
  char type = '0';  // '0' file, '5' directory; other types are reported but unused
  std::uint32_t mode = 0644;
  std::uint64_t size = 0;
  std::string link;
};

// The blocks before an entry's bytes. Those are padded with tar_padding(size) zeros; two empty
// blocks end an archive.
std::string tar_header(const TarEntry& entry);
constexpr std::size_t tar_padding(std::uint64_t size) { return (512 - size % 512) % 512; }

// Reads an archive as it comes. Names longer than 4 KB are refused (invalid).
class TarReader {
 public:
  using Begin = std::function<Result<void>(const TarEntry& entry)>;
  using Data = std::function<Result<void>(std::string_view bytes)>;
  TarReader(Begin begin, Data data) : begin_(std::move(begin)), data_(std::move(data)) {}
  Result<void> feed(std::string_view bytes);

 private:
  Result<void> take_block(std::string_view block);
  Result<void> take_entry(TarEntry entry);

  Begin begin_;
  Data data_;
  std::string block_;      // a part of a header
  std::string long_name_;  // of the entry that follows
  std::uint64_t left_ = 0;
  std::size_t padding_ = 0;
  bool reads_name_ = false;
};

}  // namespace skiff::kubectl
