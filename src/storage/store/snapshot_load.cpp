// Checking and reading a snapshot.
#include <algorithm>
#include <cerrno>
#include <fstream>

#include "skiff/storage/store/data_keys.hpp"
#include "snapshot_format.hpp"

namespace skiff::store {
namespace {

class Reader {
 public:
  explicit Reader(const std::string& path) : in_(path, std::ios::binary) { info_.path = path; }

  // Reads to the end. If `each` is null, records are checked but not decrypted.
  Result<SnapshotInfo> run(const Encryptor* encryptor, const std::function<void(Record)>& each) {
    SKIFF_CHECK(read_header());
    for (std::uint64_t index = 0;; ++index) {
      const std::uint64_t offset = info_.bytes;
      SKIFF_TRY(const BlockHeader block, next_block(index));
      const auto type = static_cast<BlockType>(block.type);
      if ((index == 0) != (type == BlockType::metadata)) return corrupt_error("block out of order");
      if (type == BlockType::metadata) {
        if (!decode_metadata(body_, info_)) return corrupt_error("invalid first block");
      } else if (type == BlockType::records) {
        SKIFF_CHECK(read_records(encryptor, each));
      } else if (type == BlockType::trailer) {
        SKIFF_CHECK(check_trailer(offset));
        return info_;
      } else {
        return corrupt_error("block of unknown type");
      }
    }
  }

 private:
  Error snapshot_error(std::string_view what) const {
    return {Code::invalid, "the snapshot " + info_.path + " " + std::string(what)};
  }
  Error corrupt_error(std::string_view what) const {
    return snapshot_error(fmt::format(
        "was altered or is corrupt ({} near byte {}): use another one", what, info_.bytes));
  }
  Error truncated_error() const {
    return snapshot_error(
        fmt::format("is truncated after {} bytes: copy it again, or use another one", info_.bytes));
  }

  bool read(std::string& to, std::size_t size) {
    to.resize(size);
    in_.read(to.data(), static_cast<std::streamsize>(size));
    info_.bytes += static_cast<std::uint64_t>(in_.gcount());
    return static_cast<std::size_t>(in_.gcount()) == size;
  }

  Result<void> read_header() {
    if (!in_.is_open()) return errno_error(errno, "failed to read the snapshot " + info_.path);
    std::string bytes;
    const bool complete = read(bytes, kSnapshotHeaderBytes);
    const std::string_view begin = std::string_view(bytes).substr(0, info_.bytes);
    if (begin.substr(0, kSnapshotMagic.size()) != kSnapshotMagic.substr(0, begin.size()) ||
        begin.empty()) {
      return Error{Code::invalid, info_.path + " is not a skiff snapshot"};
    }
    if (!complete) return truncated_error();
    const std::uint64_t format = get_little_endian(begin.substr(kSnapshotMagic.size()));
    info_.format = static_cast<int>(format);
    if (format > kSnapshotFormat) {
      return snapshot_error(fmt::format(
          "was written by a newer skiff (format {}; this one reads up to {}): use that version",
          format, kSnapshotFormat));
    }
    if (format < kSnapshotFormat) return corrupt_error(fmt::format("format {}", format));
    return {};
  }

  Result<BlockHeader> next_block(std::uint64_t index) {
    std::string bytes;
    if (!read(bytes, kBlockHeaderBytes)) return truncated_error();
    const BlockHeader block = decode_block_header(bytes);
    if (block.length > kMaxBlockBytes) return corrupt_error("oversized block");
    // Read in chunks, so that a corrupt length cannot cause a huge allocation.
    body_.clear();
    while (body_.size() < block.length) {
      std::string chunk;
      if (!read(chunk, std::min<std::size_t>(block.length - body_.size(), 1U << 20U)))
        return truncated_error();
      body_ += chunk;
    }
    if (block_checksum(block.type, index, body_) != block.checksum) {
      return corrupt_error("a block that does not match its checksum");
    }
    return block;
  }

  Result<void> read_records(const Encryptor* encryptor, const std::function<void(Record)>& each) {
    std::string_view rest = body_;
    const KeepEncrypted keep;
    while (!rest.empty()) {
      auto record = get_record(rest, each ? encryptor : &keep);
      if (!record && !keys_loaded_)
        return annotate(keys_loaded_.error(), "failed to decrypt the snapshot");
      if (!record) return annotate(record.error(), "the snapshot " + info_.path + " has");
      if (record->item->key <= last_key_ && info_.keys != 0)
        return corrupt_error("keys out of order");
      if (record->item->modified > info_.revision)
        return corrupt_error("record newer than the snapshot revision");
      last_key_ = record->item->key;
      if (info_.keys++ == 0) keys_loaded_ = load_data_keys(encryptor, *record->item);
      if (each) each(std::move(*record));
    }
    return {};
  }

  Result<void> check_trailer(std::uint64_t offset) {
    const bool matches = body_.size() == 16 &&
                         get_little_endian(std::string_view(body_).substr(0, 8)) == info_.keys &&
                         get_little_endian(std::string_view(body_).substr(8, 8)) == offset;
    if (!matches) return corrupt_error("totals do not match");
    return in_.peek() == std::ifstream::traits_type::eof()
               ? Result<void>()
               : Result<void>(corrupt_error("trailing data"));
  }

  std::ifstream in_;
  SnapshotInfo info_;
  std::string body_;
  std::string last_key_;
  Result<void> keys_loaded_;  // a failure matters only if a value is encrypted
};

}  // namespace

Result<SnapshotInfo> check_snapshot(const std::string& path) {
  return Reader(path).run(nullptr, nullptr);
}

Result<SnapshotInfo> load_snapshot(const std::string& path, const SnapshotOptions& options,
                                   const std::function<void(Record)>& each) {
  SKIFF_CHECK(check_snapshot(path));
  // Data keys from elsewhere would hide that the file cannot be decrypted by itself.
  const auto* source = DataKeyEncryptor::from(options.encryptor.get());
  const EncryptorPtr encryptor = source != nullptr ? source->without_keys() : options.encryptor;
  return Reader(path).run(encryptor.get(), each);
}

}  // namespace skiff::store
