#include "image/tar.hpp"

#include <fmt/format.h>
#include <sys/sysmacros.h>

#include <algorithm>
#include <charconv>
#include <limits>

#include "skiff/lib/base/text.hpp"

namespace skiff::runtime {
namespace {

constexpr std::int64_t kTarBlock = 512;
constexpr std::int64_t kMaxTarMetadata = 1 << 20;  // of an extension header or a sparse map
constexpr std::string_view kTarBlank(" \0", 2);

using TarNumber = std::optional<std::int64_t>;

Error tar_error(std::string_view cause) {
  return invalid(fmt::format("failed to read the layer: {}", cause));
}

Error tar_header_error() { return tar_error("invalid tar header"); }

std::string_view tar_text(std::string_view field) { return field.substr(0, field.find('\0')); }

TarNumber tar_digits(std::string_view text, int base) {
  std::int64_t value = 0;
  const auto [end, error] = std::from_chars(text.data(), text.data() + text.size(), value, base);
  return error == std::errc() && end == text.data() + text.size() ? TarNumber(value) : std::nullopt;
}

TarNumber tar_decimal(std::string_view text) {
  return tar_digits(text.starts_with('+') && !text.starts_with("+-") ? text.substr(1) : text, 10);
}

TarNumber tar_octal(std::string_view field) {
  field = trim(field, kTarBlank);
  if (field.empty()) return 0;
  return field.starts_with('-') ? std::nullopt : tar_digits(tar_text(field), 8);
}

// Octal, or with the first bit set, a two's complement number in base 256.
TarNumber tar_number(std::string_view field) {
  const auto first = static_cast<std::uint8_t>(field.front());
  if ((first & 0x80U) == 0) return tar_octal(field);
  const std::uint8_t invert = (first & 0x40U) != 0 ? 0xff : 0;
  std::int64_t value = (first ^ invert) & 0x3f;
  for (const char c : field.substr(1)) {
    if (value >> 55 != 0) return std::nullopt;
    value = value << 8 | (static_cast<std::uint8_t>(c) ^ invert);
  }
  return invert != 0 ? ~value : value;
}

timespec tar_time(std::int64_t seconds, std::int64_t nanoseconds = 0) {
  constexpr std::int64_t kLatest = std::min<std::int64_t>(
      std::numeric_limits<time_t>::max(), std::numeric_limits<std::int64_t>::max() / 1'000'000'000);
  if (seconds < 0 || seconds > kLatest) return {};
  return {static_cast<time_t>(seconds), static_cast<long>(nanoseconds)};
}

std::optional<timespec> pax_time(std::string_view text) {
  const bool negative = text.starts_with('-');
  const TarNumber seconds = tar_decimal(next_token(text, '.'));
  if (!seconds || text.find_first_not_of("0123456789") != text.npos) return std::nullopt;
  if (negative) return timespec{};
  return tar_time(*seconds, *tar_decimal(fmt::format("{:0<9.9}", text)));
}

// Either sum counts, since old programs added signed bytes.
bool has_tar_checksum(std::string_view block) {
  constexpr std::size_t kStart = 148, kSize = 8;
  std::int64_t as_unsigned = 0, as_signed = 0;
  for (std::size_t i = 0; i < block.size(); ++i) {
    const char c = i >= kStart && i < kStart + kSize ? ' ' : block[i];
    as_unsigned += static_cast<std::uint8_t>(c);
    as_signed += static_cast<std::int8_t>(c);
  }
  const TarNumber stored = tar_octal(block.substr(kStart, kSize));
  return stored == as_unsigned || stored == as_signed;
}

Result<TarEntry> parse_tar_header(std::string_view block) {
  bool valid = has_tar_checksum(block);
  const auto number = [&](std::size_t start, std::size_t size) {
    const TarNumber value = tar_number(block.substr(start, size));
    valid = valid && value;
    return value.value_or(0);
  };
  TarEntry entry;
  entry.name = tar_text(block.substr(0, 100));
  entry.meta.mode = static_cast<mode_t>(number(100, 8) & 07777);
  entry.meta.uid = static_cast<std::uint32_t>(number(108, 8));
  entry.meta.gid = static_cast<std::uint32_t>(number(116, 8));
  entry.size = number(124, 12);
  entry.meta.modified = tar_time(number(136, 12));
  entry.type = static_cast<TarType>(block[156]);
  entry.link_target = tar_text(block.substr(157, 100));
  const bool is_ustar = tar_text(block.substr(257, 6)) == "ustar";
  const bool is_gnu = tar_text(block.substr(257, 8)) == "ustar  ";
  if (is_ustar || is_gnu) {
    entry.device =
        makedev(static_cast<unsigned>(number(329, 8)), static_cast<unsigned>(number(337, 8)));
  }
  const bool is_star = is_ustar && tar_text(block.substr(508)) == "tar";
  const std::string_view prefix = tar_text(block.substr(345, is_star ? 131 : 155));
  // GNU has two times there, but Go before 1.8 wrote a prefix in their place.
  const auto is_time = [&](std::size_t at) {
    return block[at] == 0 || tar_number(block.substr(at, 12));
  };
  const auto is_ascii = [](char c) { return static_cast<std::uint8_t>(c) < 0x80; };
  const bool has_prefix = is_ustar || (is_gnu && !(is_time(345) && is_time(357)) &&
                                       std::ranges::all_of(prefix, is_ascii));
  if (has_prefix && !prefix.empty()) entry.name = fmt::format("{}/{}", prefix, entry.name);
  if (!valid) return tar_header_error();
  return entry;
}

// Each record is "LENGTH KEY=VALUE\n".
template <class Records>
Result<Records> parse_pax_records(std::string_view text) {
  Records records;
  std::vector<std::string> sparse_map;  // the oldest format repeats two keys
  while (!text.empty()) {
    const std::size_t space = text.find(' ');
    const std::int64_t length = tar_decimal(text.substr(0, space)).value_or(0);
    if (space == text.npos || std::cmp_less(length, space + 2) || length > std::ssize(text)) {
      return tar_header_error();
    }
    const auto size = static_cast<std::size_t>(length);
    std::string_view value = text.substr(space + 1, size - space - 2);
    if (text[size - 1] != '\n' || value.find('=') == value.npos) return tar_header_error();
    text.remove_prefix(size);
    const std::string key(next_token(value, '='));
    const bool is_name = key == "path" || key == "linkpath" || key == "uname" || key == "gname";
    if (key.empty() || (is_name ? value : key).find('\0') != key.npos) return tar_header_error();
    if (key == "GNU.sparse.offset" || key == "GNU.sparse.numbytes") {
      const bool in_turn = key.ends_with("offset") == (sparse_map.size() % 2 == 0);
      if (!in_turn || value.find(',') != value.npos) return tar_header_error();
      sparse_map.emplace_back(value);
    } else {
      records[key] = value;
    }
  }
  if (!sparse_map.empty()) records["GNU.sparse.map"] = join(sparse_map, ",");
  return records;
}

Result<void> apply_pax_record(std::string_view key, const std::string& value, TarEntry& entry) {
  if (constexpr std::string_view kXattr = "SCHILY.xattr."; key.starts_with(kXattr)) {
    entry.meta.xattrs.emplace_back(key.substr(kXattr.size()), value);
  }
  if (value.empty()) return {};
  if (key == "path") entry.name = value;
  if (key == "linkpath") entry.link_target = value;
  if (key == "atime" || key == "ctime" || key == "mtime") {
    const std::optional<timespec> time = pax_time(value);
    if (!time) return tar_header_error();
    if (key == "mtime") entry.meta.modified = *time;
  }
  if (key == "uid" || key == "gid" || key == "size") {
    const TarNumber number = tar_decimal(value);
    if (!number) return tar_header_error();
    if (key == "uid") entry.meta.uid = static_cast<std::uint32_t>(*number);
    if (key == "gid") entry.meta.gid = static_cast<std::uint32_t>(*number);
    if (key == "size") entry.size = *number;
  }
  return {};
}

// The size field of the others does not count.
bool has_tar_content(TarType type) { return type < TarType::hard_link || type > TarType::fifo; }

}  // namespace

Result<std::span<const char>> TarReader::take(std::int64_t limit) {
  if (input_.empty()) {
    SKIFF_TRY(input_, source_());
  }
  const auto size = static_cast<std::size_t>(std::min<std::int64_t>(limit, std::ssize(input_)));
  return std::exchange(input_, input_.subspan(size)).first(size);
}

Result<std::string> TarReader::take_up_to(std::int64_t size) {
  std::string out;
  while (std::ssize(out) < size) {
    SKIFF_TRY(const auto bytes, take(size - std::ssize(out)));
    if (bytes.empty()) break;
    out.append(bytes.data(), bytes.size());
  }
  return out;
}

Result<std::string> TarReader::take_content(std::int64_t size) {
  if (size > kMaxTarMetadata) return tar_error("a tar header is too long");
  SKIFF_TRY(std::string text, take_up_to(std::min(size, content_left_)));
  if (std::ssize(text) < size) return tar_error("unexpected end");
  content_left_ -= size;
  return text;
}

Result<void> TarReader::begin_content(const TarEntry& entry) {
  content_left_ = has_tar_content(entry.type) ? entry.size : 0;
  if (content_left_ < 0) return tar_header_error();
  padding_ = (kTarBlock - content_left_ % kTarBlock) % kTarBlock;
  extents_.assign(1, {0, content_left_});
  return {};
}

// The stream may end without its two blocks of zeros, and even without the last file's padding.
Result<std::optional<TarEntry>> TarReader::next_header() {
  while (content_left_ > 0) {
    SKIFF_TRY(const auto skipped, take(content_left_));
    if (skipped.empty()) return tar_error("unexpected end");
    content_left_ -= std::ssize(skipped);
  }
  SKIFF_CHECK(take_up_to(std::exchange(padding_, 0)));
  for (int zero_blocks = 0; zero_blocks < 2; ++zero_blocks) {
    SKIFF_TRY(const std::string block, take_up_to(kTarBlock));
    if (block.empty()) break;
    if (std::ssize(block) < kTarBlock) return tar_error("unexpected end");
    if (block.find_first_not_of('\0') == block.npos) continue;
    if (zero_blocks != 0) return tar_header_error();
    SKIFF_TRY(TarEntry entry, parse_tar_header(block));
    SKIFF_CHECK(begin_content(entry));
    return std::optional(std::move(entry));
  }
  return std::optional<TarEntry>();
}

Result<std::optional<TarEntry>> TarReader::next() {
  Records records;
  std::string long_name, long_target;
  for (;;) {
    SKIFF_TRY(std::optional<TarEntry> entry, next_header());
    if (!entry) return entry;
    const char type = static_cast<char>(entry->type);
    if (type == 'x' || type == 'g' || type == 'L' || type == 'K') {
      SKIFF_TRY(const std::string text, take_content(entry->size));
      if (type == 'L' || type == 'K') {
        (type == 'L' ? long_name : long_target) = tar_text(text);
        continue;
      }
      SKIFF_TRY(records, parse_pax_records<Records>(text));
      // A global header counts as an entry of its own, and applies to no other.
      if (type == 'g') std::tie(records, long_name, long_target) = std::tuple(Records(), "", "");
      continue;
    }
    for (const auto& [key, value] : records) SKIFF_CHECK(apply_pax_record(key, value, *entry));
    if (!long_name.empty()) entry->name = long_name;
    if (!long_target.empty()) entry->link_target = long_target;
    if (type == '\0') entry->type = entry->name.ends_with('/') ? TarType::directory : TarType::file;
    SKIFF_CHECK(begin_content(*entry));
    if (!records.empty()) SKIFF_CHECK(apply_sparse_records(records, *entry));
    return entry;
  }
}

// In format 1.0, the content begins with blocks that have the number of extents, and their offsets
// and sizes, one on each line. Returns them separated by commas.
Result<std::string> TarReader::read_sparse_map() {
  std::string text;
  for (std::int64_t lines = 0, wanted = 1; lines < wanted;) {
    SKIFF_TRY(const std::string block, take_content(kTarBlock));
    for (const char c : block) {
      if (lines == wanted) break;
      if (c == '\n' && ++lines == 1) {
        const std::int64_t count = tar_decimal(text).value_or(-1);
        if (count < 0 || count > kMaxTarMetadata) return tar_header_error();
        wanted += 2 * count;
      }
      if (c == ',' || std::ssize(text) > kMaxTarMetadata) return tar_header_error();
      text += c == '\n' ? ',' : c;
    }
  }
  text.pop_back();
  return text;
}

Result<void> TarReader::apply_sparse_records(Records& records, TarEntry& entry) {
  const auto record = [&](const char* key) { return records[fmt::format("GNU.sparse.{}", key)]; };
  const std::string format = record("major") + "." + record("minor");
  std::string map = record("map");
  if (format == "1.0") {
    SKIFF_TRY(map, read_sparse_map());
  } else if (format == "0.0" || format == "0.1" || (format == "." && !map.empty())) {
    map = record("numblocks") + (map.empty() ? "" : ",") + map;
  } else {
    return {};
  }
  if (!record("name").empty()) entry.name = record("name");
  const std::string size = record(record("size").empty() ? "realsize" : "size");
  if (!size.empty()) entry.size = tar_decimal(size).value_or(-1);
  const std::vector<std::string_view> numbers = split(map, ',');
  if (!has_tar_content(entry.type) || entry.size < 0 || numbers.size() % 2 == 0 ||
      tar_decimal(numbers[0]) != std::ssize(numbers) / 2) {
    return tar_header_error();
  }
  extents_.clear();
  std::int64_t end = 0, stored = 0;
  for (std::size_t i = 1; i < numbers.size(); i += 2) {
    const Extent extent{tar_decimal(numbers[i]).value_or(-1),
                        tar_decimal(numbers[i + 1]).value_or(-1)};
    if (extent.offset < end || extent.size < 0 || extent.size > entry.size - extent.offset) {
      return tar_header_error();
    }
    end = extent.offset + extent.size;
    stored += extent.size;
    extents_.push_back(extent);
  }
  if (stored != content_left_) return tar_error("a sparse file does not match its map");
  std::ranges::reverse(extents_);
  return {};
}

Result<TarReader::Chunk> TarReader::read() {
  while (!extents_.empty() && extents_.back().size == 0) extents_.pop_back();
  if (extents_.empty()) return Chunk();
  Extent& extent = extents_.back();
  SKIFF_TRY(const auto bytes, take(extent.size));
  if (bytes.empty()) return tar_error("unexpected end");
  const std::int64_t size = std::ssize(bytes);
  content_left_ -= size;
  extent.size -= size;
  return Chunk{std::exchange(extent.offset, extent.offset + size), bytes};
}

}  // namespace skiff::runtime
