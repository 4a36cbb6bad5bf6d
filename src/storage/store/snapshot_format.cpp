#include "snapshot_format.hpp"

#include "record_codec.hpp"
#include "skiff/storage/store/checksum.hpp"

namespace skiff::store {
namespace {

constexpr unsigned char kIsEncrypted = 1;

}  // namespace

std::uint64_t get_little_endian(std::string_view in) {
  return get_fixed(in.data(), static_cast<int>(in.size()));
}

std::uint64_t block_checksum(std::uint32_t type, std::uint64_t index, std::string_view body) {
  const std::uint64_t seed = index << 8 | type;
  return checksum(body, seed);
}

std::string encode_block(BlockType type, std::uint64_t index, std::string_view body) {
  const auto number = static_cast<std::uint32_t>(type);
  std::string out;
  out.reserve(kBlockHeaderBytes + body.size());
  put_fixed32(out, number);
  put_fixed32(out, body.size());
  put_fixed64(out, block_checksum(number, index, body));
  return out.append(body);
}

BlockHeader decode_block_header(std::string_view bytes) {
  return {static_cast<std::uint32_t>(get_little_endian(bytes.substr(0, 4))),
          static_cast<std::uint32_t>(get_little_endian(bytes.substr(4, 4))),
          get_little_endian(bytes.substr(8, 8))};
}

void put_record(std::string& out, const Item& item, const Encryptor* encryptor) {
  const bool encrypted = encryptor != nullptr && encryptor->covers(item.key);
  out += static_cast<char>(encrypted ? kIsEncrypted : 0);
  put_fixed64(out, static_cast<std::uint64_t>(item.created));
  put_fixed64(out, static_cast<std::uint64_t>(item.modified));
  put_bytes(out, item.key);
  put_bytes(out, encode_attributes(item.attributes));
  put_bytes(out, encrypted ? encryptor->encrypt(item.key, item.value) : item.value);
}

Result<Record> get_record(std::string_view& in, const Encryptor* encryptor) {
  WireReader reader(in);
  auto item = std::make_shared<Item>();
  const std::uint64_t flags = reader.fixed(1);
  item->created = static_cast<Revision>(reader.fixed(8));
  item->modified = static_cast<Revision>(reader.fixed(8));
  item->key = reader.bytes();
  const std::string_view attributes = reader.bytes();
  const std::string_view value = reader.bytes();
  if (!reader.ok() || flags > kIsEncrypted || !decode_attributes(attributes, item->attributes)) {
    return Error{Code::invalid, "an unreadable record"};
  }
  in = reader.rest();
  if (flags == 0) {
    item->value = value;
  } else if (encryptor == nullptr) {
    return invalid(
        "encrypted values and no key was given; provide the key that was in use when it was taken");
  } else {
    auto plaintext = encryptor->decrypt(item->key, value);
    if (!plaintext) return annotate(plaintext.error(), item->key);
    item->value = std::move(*plaintext);
  }
  Record record;
  record.item = std::move(item);
  return record;
}

std::string encode_metadata(const SnapshotInfo& info) {
  std::string out;
  put_bytes(out, info.cluster);
  put_fixed64(out, static_cast<std::uint64_t>(info.revision));
  put_fixed64(out, static_cast<std::uint64_t>(info.time.time_since_epoch().count()));
  return out;
}

bool decode_metadata(std::string_view bytes, SnapshotInfo& info) {
  WireReader in(bytes);
  info.cluster = in.bytes();
  info.revision = static_cast<Revision>(in.fixed(8));
  info.time = WallTime{std::chrono::microseconds(static_cast<std::int64_t>(in.fixed(8)))};
  return in.done();
}

}  // namespace skiff::store
