#include "history_block.hpp"

#include <algorithm>
#include <initializer_list>

#include "record_codec.hpp"
#include "skiff/storage/store/checksum.hpp"

namespace skiff::store {
namespace {

constexpr std::size_t kChecksumBytes = 8;

// Zigzag encoding, which keeps small differences of either sign short.
void put_signed(std::string& out, std::int64_t n) {
  put_varint(out, (static_cast<std::uint64_t>(n) << 1U) ^ static_cast<std::uint64_t>(n >> 63));
}

bool get_signed(std::string_view& in, std::int64_t& out) {
  std::uint64_t n = 0;
  if (!get_varint(in, n)) return false;
  out = static_cast<std::int64_t>(n >> 1U) ^ -static_cast<std::int64_t>(n & 1U);
  return true;
}

// Wrapping addition, so that corrupt input cannot cause undefined behavior.
std::int64_t add(std::int64_t a, std::int64_t b) {
  return static_cast<std::int64_t>(static_cast<std::uint64_t>(a) + static_cast<std::uint64_t>(b));
}
std::int64_t subtract(std::int64_t a, std::int64_t b) {
  return static_cast<std::int64_t>(static_cast<std::uint64_t>(a) - static_cast<std::uint64_t>(b));
}

bool get_size(std::string_view& in, std::size_t& out) {
  std::uint64_t n = 0;
  if (!get_varint(in, n)) return false;
  out = static_cast<std::size_t>(n);
  return true;
}

}  // namespace

std::uint64_t checksum_of(const RawRecord& record) {
  std::string numbers;
  for (const std::int64_t n : {record.revision, record.previous, record.created,
                               static_cast<std::int64_t>(record.flags), record.time}) {
    put_signed(numbers, n);
  }
  std::uint64_t sum = checksum(numbers);
  for (const std::string_view text : {record.author, record.key, record.attributes, record.value}) {
    sum = checksum(text, sum);
  }
  return sum;
}

void BlockWriter::add(const RawRecord& record, std::int64_t position,
                      std::int64_t superseded_time) {
  const std::size_t offset = rows_.size();
  put_signed(rows_, record.revision - record.previous);
  put_signed(rows_, record.revision - record.created);
  put_varint(rows_, record.flags);
  for (unsigned i = 0; i < kChecksumBytes; ++i) {
    rows_ += static_cast<char>(record.checksum >> (8 * i));
  }
  put_signed(rows_, record.time);
  put_text(rows_, record.author);
  put_text(rows_, record.attributes);
  put_text(rows_, record.value);

  const auto mismatch =
      std::mismatch(key_.begin(), key_.end(), record.key.begin(), record.key.end());
  const auto prefix_length = static_cast<std::size_t>(mismatch.first - key_.begin());
  put_varint(directory_, prefix_length);
  put_text(directory_, record.key.substr(prefix_length));
  put_signed(directory_, record.revision - revision_);
  put_varint(directory_, static_cast<std::uint64_t>(position - position_));
  put_varint(directory_, rows_.size() - offset);
  key_ = record.key;
  revision_ = record.revision;
  position_ = position;
  superseded_time_ = std::max(superseded_time_, superseded_time);
}

bool BlockDirectory::next() {
  if (rest_.empty()) return false;
  std::size_t prefix_length = 0;
  std::string_view key_suffix;
  std::int64_t revision = 0;
  std::uint64_t position = 0;
  entry_.offset += entry_.size;
  damaged_ = !get_size(rest_, prefix_length) || !get_text(rest_, key_suffix) ||
             !get_signed(rest_, revision) || !get_varint(rest_, position) ||
             !get_size(rest_, entry_.size) || prefix_length > entry_.key.size();
  if (damaged_) {
    rest_ = {};
    return false;
  }
  entry_.key.resize(prefix_length);
  entry_.key += key_suffix;
  entry_.revision = add(entry_.revision, revision);
  entry_.position = add(entry_.position, static_cast<std::int64_t>(position));
  return true;
}

bool read_block_row(std::string_view rows, const BlockEntry& entry, RawRecord& out) {
  if (entry.offset > rows.size() || entry.size > rows.size() - entry.offset) return false;
  std::string_view in = rows.substr(entry.offset, entry.size);
  std::int64_t previous = 0;
  std::int64_t created = 0;
  std::uint64_t flags = 0;
  if (!get_signed(in, previous) || !get_signed(in, created) || !get_varint(in, flags)) return false;
  if (in.size() < kChecksumBytes) return false;
  out.checksum = 0;
  for (unsigned i = 0; i < kChecksumBytes; ++i) {
    out.checksum |= static_cast<std::uint64_t>(static_cast<unsigned char>(in[i])) << (8 * i);
  }
  in.remove_prefix(kChecksumBytes);
  out.key = entry.key;
  out.revision = entry.revision;
  out.previous = subtract(entry.revision, previous);
  out.created = subtract(entry.revision, created);
  out.flags = static_cast<unsigned>(flags);
  return get_signed(in, out.time) && get_text(in, out.author) && get_text(in, out.attributes) &&
         get_text(in, out.value) && in.empty();
}

}  // namespace skiff::store
