#include "history_block.hpp"

#include <algorithm>
#include <initializer_list>
#include <utility>

#include "skiff/storage/store/checksum.hpp"
#include "skiff/storage/store/wire.hpp"

namespace skiff::store {
namespace {

// Wrapping addition, so that corrupt input cannot cause undefined behavior.
std::int64_t add(std::int64_t a, std::int64_t b) {
  return static_cast<std::int64_t>(static_cast<std::uint64_t>(a) + static_cast<std::uint64_t>(b));
}
std::int64_t subtract(std::int64_t a, std::int64_t b) {
  return static_cast<std::int64_t>(static_cast<std::uint64_t>(a) - static_cast<std::uint64_t>(b));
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

bool StoredBlock::has_intact_directory() const {
  return static_cast<std::uint64_t>(checksum) ==
         store::checksum(directory, static_cast<std::uint64_t>(position));
}

bool StoredBlock::is_intact() const {
  bool intact = std::cmp_equal(bytes, directory.size() + rows.size()) && has_intact_directory();
  BlockDirectory entries(directory);
  while (intact && entries.next()) {
    RawRecord raw;
    intact = read_block_row(rows, entries.entry(), raw) && checksum_of(raw) == raw.checksum;
  }
  return intact && !entries.damaged();
}

void BlockWriter::add(const RawRecord& record, std::int64_t position,
                      std::int64_t superseded_time) {
  const std::size_t offset = rows_.size();
  put_signed(rows_, record.revision - record.previous);
  put_signed(rows_, record.revision - record.created);
  put_number(rows_, record.flags);
  put_fixed64(rows_, record.checksum);
  put_signed(rows_, record.time);
  put_bytes(rows_, record.author);
  put_bytes(rows_, record.attributes);
  put_bytes(rows_, record.value);
  add_entry(record.key, record.revision, position, rows_.size() - offset);
  superseded_time_ = std::max(superseded_time_, superseded_time);
}

bool BlockWriter::copy(const BlockEntry& entry, std::string_view rows) {
  if (entry.offset > rows.size() || entry.size > rows.size() - entry.offset) return false;
  rows_ += rows.substr(entry.offset, entry.size);
  add_entry(entry.key, entry.revision, entry.position, entry.size);
  return true;
}

void BlockWriter::add_entry(std::string_view key, Revision revision, std::int64_t position,
                            std::size_t size) {
  const auto mismatch = std::mismatch(key_.begin(), key_.end(), key.begin(), key.end());
  const auto prefix_length = static_cast<std::size_t>(mismatch.first - key_.begin());
  put_number(directory_, prefix_length);
  put_bytes(directory_, key.substr(prefix_length));
  put_signed(directory_, revision - revision_);
  put_number(directory_, static_cast<std::uint64_t>(position - position_));
  put_number(directory_, size);
  key_ = key;
  revision_ = revision;
  position_ = position;
}

bool BlockDirectory::next() {
  if (rest_.empty()) return false;
  WireReader in(rest_);
  const std::uint64_t prefix_length = in.number();
  const std::string_view key_suffix = in.bytes();
  const std::int64_t revision = in.signed_number();
  const std::uint64_t position = in.number();
  entry_.offset += entry_.size;
  entry_.size = in.number();
  if (prefix_length > entry_.key.size()) in.fail();
  directory_bytes_ = rest_.size() - in.rest().size();
  rest_ = in.rest();
  damaged_ = !in.ok();
  if (damaged_) return false;
  entry_.key.resize(prefix_length);
  entry_.key += key_suffix;
  entry_.revision = add(entry_.revision, revision);
  entry_.position = add(entry_.position, static_cast<std::int64_t>(position));
  return true;
}

bool read_block_row(std::string_view rows, const BlockEntry& entry, RawRecord& out) {
  if (entry.offset > rows.size() || entry.size > rows.size() - entry.offset) return false;
  WireReader in(rows.substr(entry.offset, entry.size));
  out.key = entry.key;
  out.revision = entry.revision;
  out.previous = subtract(entry.revision, in.signed_number());
  out.created = subtract(entry.revision, in.signed_number());
  out.flags = static_cast<unsigned>(in.number());
  out.checksum = in.fixed(8);
  out.time = in.signed_number();
  out.author = in.bytes();
  out.attributes = in.bytes();
  out.value = in.bytes();
  return in.done();
}

}  // namespace skiff::store
