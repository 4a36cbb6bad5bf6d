#include "tar.hpp"

#include <algorithm>
#include <cstdio>

namespace skiff::kubectl {
namespace {

constexpr std::size_t kBlock = 512;
constexpr std::size_t kShortName = 100;
constexpr std::size_t kLongestName = 4096;

// Numbers are octal text; GNU writes large ones in binary, marked by the highest bit.
std::uint64_t number(std::string_view field) {
  std::uint64_t out = 0;
  if (!field.empty() && (static_cast<unsigned char>(field[0]) & 0x80U) != 0) {
    for (const char c : field.substr(1)) out = out << 8U | static_cast<unsigned char>(c);
    return out;
  }
  for (const char c : field) {
    if (c < '0' || c > '7') {
      if (c == ' ' && out == 0) continue;
      break;
    }
    out = out * 8 + static_cast<std::uint64_t>(c - '0');
  }
  return out;
}

std::string text(std::string_view field) {
  return std::string(field.substr(0, std::min(field.find('\0'), field.size())));
}

std::string plain_header(const TarEntry& e, std::string_view name) {
  std::string block(kBlock, '\0');
  const auto put = [&](std::size_t at, std::string_view bytes) {
    std::copy(bytes.begin(), bytes.end(), block.begin() + static_cast<std::ptrdiff_t>(at));
  };
  const auto octal = [&](std::size_t at, int digits, std::uint64_t value) {
    char digits_text[32];
    std::snprintf(digits_text, sizeof digits_text, "%0*llo", digits,
                  static_cast<unsigned long long>(value));
    put(at, digits_text);
  };
  put(0, name.substr(0, kShortName));
  octal(100, 7, e.mode);
  octal(108, 7, 0);
  octal(116, 7, 0);
  octal(124, 11, e.size);
  octal(136, 11, 0);
  put(148, "        ");
  block[156] = e.type;
  put(157, std::string_view(e.link).substr(0, kShortName));
  put(257, std::string_view("ustar\0"
                            "00",
                            8));
  std::uint64_t sum = 0;
  for (const char c : block) sum += static_cast<unsigned char>(c);
  octal(148, 6, sum);
  block[154] = '\0';
  return block;
}

}  // namespace

std::string tar_header(const TarEntry& e) {
  if (e.name.size() <= kShortName) return plain_header(e, e.name);
  TarEntry name;
  name.type = 'L';
  name.size = e.name.size() + 1;
  std::string out = plain_header(name, "././@LongLink") + e.name + '\0';
  out.append(tar_padding(name.size), '\0');
  return out + plain_header(e, e.name);
}

Result<void> TarReader::feed(std::string_view bytes) {
  while (!bytes.empty()) {
    if (left_ > 0) {
      const std::size_t n = std::min<std::uint64_t>(left_, bytes.size());
      if (reads_name_) {
        long_name_ += bytes.substr(0, n);
      } else {
        SKIFF_CHECK(data_(bytes.substr(0, n)));
      }
      left_ -= n;
      bytes.remove_prefix(n);
    } else if (padding_ > 0) {
      const std::size_t n = std::min(padding_, bytes.size());
      padding_ -= n;
      bytes.remove_prefix(n);
    } else {
      const std::size_t n = std::min(kBlock - block_.size(), bytes.size());
      block_ += bytes.substr(0, n);
      bytes.remove_prefix(n);
      if (block_.size() < kBlock) continue;
      const std::string block = std::exchange(block_, "");
      SKIFF_CHECK(take_block(block));
    }
  }
  return {};
}

Result<void> TarReader::take_block(std::string_view block) {
  if (block.find_first_not_of('\0') == std::string_view::npos) return {};  // the end
  TarEntry e;
  e.name = text(block.substr(0, kShortName));
  if (block.substr(257, 6) == std::string_view("ustar\0", 6)) {
    const std::string prefix = text(block.substr(345, 155));
    if (!prefix.empty()) e.name = prefix + "/" + e.name;
  }
  e.mode = static_cast<std::uint32_t>(number(block.substr(100, 8)) & 07777U);
  e.size = number(block.substr(124, 12));
  e.type = block[156] == '\0' ? '0' : block[156];
  e.link = text(block.substr(157, kShortName));
  return take_entry(std::move(e));
}

Result<void> TarReader::take_entry(TarEntry e) {
  left_ = e.size;
  padding_ = tar_padding(e.size);
  reads_name_ = e.type == 'L';
  if (reads_name_) {
    long_name_.clear();
    if (e.size > kLongestName)
      return Error{Code::invalid, "the archive has a name that is too long"};
    return {};
  }
  if (!long_name_.empty()) {
    e.name = text(long_name_);
    long_name_.clear();
  }
  return begin_(e);
}

}  // namespace skiff::kubectl
