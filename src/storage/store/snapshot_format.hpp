// The snapshot file format, described in docs/internals/store.md.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>

#include "skiff/storage/store/snapshot.hpp"
#include "skiff/storage/store/wire.hpp"

namespace skiff::store {

inline constexpr std::string_view kSnapshotMagic = "skiffsnp";
inline constexpr std::uint32_t kSnapshotFormat = 2;
inline constexpr std::size_t kSnapshotHeaderBytes = 12;    // magic and format
inline constexpr std::size_t kBlockHeaderBytes = 16;       // type, length, checksum
inline constexpr std::size_t kMaxBlockBytes = 64U << 20U;  // no block is larger

enum class BlockType : std::uint32_t { metadata = 1, records = 2, trailer = 3 };

struct BlockHeader {
  std::uint32_t type = 0;
  std::uint32_t length = 0;
  std::uint64_t checksum = 0;
};

std::uint64_t get_little_endian(std::string_view in);  // all of it, little-endian

// Encodes `body` as block number `index`.
std::string encode_block(BlockType type, std::uint64_t index, std::string_view body);
BlockHeader decode_block_header(std::string_view bytes);
std::uint64_t block_checksum(std::uint32_t type, std::uint64_t index, std::string_view body);

void put_record(std::string& out, const Item& item, const Encryptor* encryptor);
// Advances `in`. The caller prefixes an error's message with "the snapshot PATH has".
Result<Record> get_record(std::string_view& in, const Encryptor* encryptor);

std::string encode_metadata(const SnapshotInfo& info);
bool decode_metadata(std::string_view bytes, SnapshotInfo& info);

}  // namespace skiff::store
