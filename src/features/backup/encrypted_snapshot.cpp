#include "encrypted_snapshot.hpp"

#include <fcntl.h>
#include <fmt/format.h>
#include <sys/mman.h>

#include <algorithm>
#include <filesystem>
#include <fstream>
#include <memory>

#include "skiff/api/record.hpp"
#include "skiff/lib/base/atomic_file.hpp"
#include "skiff/lib/base/files.hpp"
#include "skiff/lib/base/text.hpp"
#include "skiff/lib/base/unique_fd.hpp"
#include "skiff/lib/pki/age.hpp"
#include "skiff/lib/pki/certificate.hpp"
#include "skiff/program/membership/encryption.hpp"
#include "skiff/storage/store/cluster_version.hpp"

namespace skiff::backup {
namespace {

namespace fs = std::filesystem;
using api::Value;
using store::SnapshotInfo;

constexpr int kFormat = 1, kFormatWithData = 2;
constexpr std::size_t kDataPartBytes = 1U << 20U;
constexpr std::size_t kAgeHeaderBytes = 2048;  // more than any valid header
constexpr off_t kMaxContentsBytes = 16 << 20;
constexpr std::uint64_t kMaxKeyFileBytes = 1U << 20U;
constexpr const char* kMetadataEntry = "about.json";
constexpr const char* kSnapshotEntry = "state.snapshot";
constexpr const char* kContentsEntry = "contents.json";
constexpr std::string_view kDataPrefix = "data/";
constexpr std::string_view kKeysPrefix = "pki/";
constexpr std::string_view kEncryptionKeys = "encryption.keys";

struct ArchiveMetadata {
  SnapshotInfo info;
  std::optional<Value> settings;

  void json_fields(api::JsonFields& f) {
    f("format", info.format);
    f("cluster", info.cluster);
    f("revision", info.revision);
    f("time", info.time);
    f("keys", info.keys);
    f("settings", settings);
  }
};

sys::TreeEntry snapshot_file(std::string path, WallTime time) {
  return {.path = std::move(path),
          .mode = S_IFREG | 0600,
          .modified = {std::chrono::system_clock::to_time_t(time), 0}};
}

Result<UniqueFd> open_snapshot_file(const std::string& path) {
  UniqueFd fd(::open(path.c_str(), O_RDONLY | O_CLOEXEC));
  if (!fd) return errno_error(errno, "failed to read " + path);
  return fd;
}

// Reads a file that a start does not need, such as a certificate that it can issue again.
Result<std::string> read_replaceable(const fs::path& path) {
  const auto has = [&](const char* extension) {
    std::error_code ec;
    return fs::exists(fs::path(path).replace_extension(extension), ec);
  };
  if (has(".crt") && has(".key")) SKIFF_CHECK(pki::load_key_pair(path.parent_path(), path.stem()));
  return files::read(path, kMaxKeyFileBytes);
}

Result<void> check_cluster_keys(const membership::PkiFiles& files, const SnapshotInfo& info) {
  SKIFF_TRY(const auto cluster, membership::ClusterPki::parse(files, "pki"));
  if (info.cluster.empty() || info.cluster == cluster.permanent_id) return {};
  return invalid("pki/cluster-id does not match the saved state");
}

Result<void> add_keys(ArchiveWriter& writer, const ClusterKeys& keys, WallTime time) {
  membership::PkiFiles all = keys.cluster;
  if (!keys.encryption.empty()) all.emplace(kEncryptionKeys, keys.encryption);
  for (const std::string& name : files::list_or_empty(keys.directory)) {
    const fs::path path = fs::path(keys.directory) / name;
    // Left by an interrupted write.
    const bool partial = name.ends_with(".new") || name.starts_with('.');
    std::error_code ec;
    if (partial || !fs::is_regular_file(path, ec)) continue;
    if (name == kEncryptionKeys || membership::ClusterPki::includes(name)) continue;
    if (const Result<std::string> text = read_replaceable(path)) {
      all.emplace(name, *text);
    } else {
      log::warn("backup", "omitting a file that a restore does not need",
                {{"file", name}, {"error", text.error()}});
    }
  }
  for (const auto& [name, text] : all)
    SKIFF_CHECK(writer.add_text(snapshot_file(std::string(kKeysPrefix) + name, time), text));
  return {};
}

Result<void> add_snapshot(ArchiveWriter& writer, const SnapshotInfo& info) {
  SKIFF_TRY(const UniqueFd fd, open_snapshot_file(info.path));
  sys::TreeEntry entry = snapshot_file(kSnapshotEntry, info.time);
  entry.size = static_cast<off_t>(info.bytes);
  return writer.add_whole(entry, fd.get());
}

Result<SnapshotContents> add_data(ArchiveWriter& writer, const SnapshotInfo& info,
                                  const NodeData& data, store::EncryptorPtr encryptor) {
  std::string part;
  std::uint64_t parts = 0;
  const auto flush = [&]() -> Result<void> {
    const std::string name = fmt::format("{}{:08}", kDataPrefix, parts++);
    SKIFF_CHECK(writer.add_text(snapshot_file(name, info.time), part));
    part.clear();
    return {};
  };
  const auto append = [&](std::string_view bytes) {
    part += bytes;
    return part.size() < kDataPartBytes ? Result<void>() : flush();
  };
  SKIFF_TRY(SnapshotContents contents,
            write_data_archive(data, info.path, std::move(encryptor), append));
  SKIFF_CHECK(flush());
  SKIFF_CHECK(
      writer.add_text(snapshot_file(kContentsEntry, info.time), api::record_json(contents) + "\n"));
  return contents;
}

class DecryptingSource {
 public:
  DecryptingSource(ByteSource source, std::string name, Passphrase passphrase)
      : source_(std::move(source)), name_(std::move(name)), passphrase_(std::move(passphrase)) {}

  // The next plain bytes; empty at the proper end.
  Result<std::string_view> next() {
    for (plain_.clear(); plain_.empty() && !ended_ && !failure_;) {
      Result<std::string> plain = decryptor_ ? decrypt_next() : decrypt_header();
      if (!plain) failure_ = plain.error();
      if (plain) plain_ = std::move(*plain);
    }
    if (failure_) return *failure_;
    return std::string_view(plain_);
  }
  const std::optional<Error>& failure() const noexcept { return failure_; }
  std::uint64_t bytes() const noexcept { return bytes_; }

 private:
  Result<std::string> decrypt_header() {
    std::string start;
    while (start.size() < kAgeHeaderBytes) {
      SKIFF_TRY(const std::string_view bytes, source_());
      if (bytes.empty()) break;
      start += bytes;
    }
    bytes_ = start.size();
    Result<std::string> plain = decryptor_.emplace(passphrase_.text).add(start);
    if (!plain && plain.error().code == Code::unauthorized)
      plain = decryptor_.emplace(passphrase_.alternative()).add(start);
    return annotate(std::move(plain), name_);
  }

  Result<std::string> decrypt_next() {
    SKIFF_TRY(const std::string_view bytes, source_());
    ended_ = bytes.empty();
    bytes_ += bytes.size();
    return annotate(ended_ ? decryptor_->finish() : decryptor_->add(bytes), name_);
  }

  ByteSource source_;
  std::string name_;
  Passphrase passphrase_;
  std::optional<pki::AgeDecryptor> decryptor_;
  std::string plain_;
  std::optional<Error> failure_;
  std::uint64_t bytes_ = 0;
  bool ended_ = false;
};

bool is_key_name(std::string_view name) {
  if (!name.starts_with(kKeysPrefix)) return false;
  name.remove_prefix(kKeysPrefix.size());
  return !name.empty() && !name.starts_with('.') && name.find('/') == std::string_view::npos;
}

class Reader {
 public:
  Reader(ByteSource source, const std::string& path, const Passphrase& passphrase,
         std::string directory)
      : path_(path),
        source_(std::move(source), path, passphrase),
        directory_(std::move(directory)) {}

  // Without a directory, run() writes the state to `fd`.
  void copy_state_to(int fd) noexcept { state_fd_ = fd; }
  const std::optional<std::string>& root_keys() const noexcept { return root_keys_; }

  Result<EncryptedSnapshot> run(const ReadData& read_data = nullptr) {
    auto opened =
        ArchiveReader::open(std::bind_front(&DecryptingSource::next, &source_), Compression::none);
    if (!opened) return read_error();
    archive_ = std::move(*opened);
    SKIFF_CHECK(advance());
    while (entry_ && !is_at_data()) SKIFF_CHECK(extract_entry());
    if (entry_ && (out_.info.format != kFormatWithData || !has_snapshot_)) return malformed_error();
    if (entry_ && read_data) SKIFF_CHECK(read_data(out_.info, [this] { return next_data(); }));
    while (is_at_data()) SKIFF_CHECK(advance());
    if (entry_) SKIFF_CHECK(read_contents());
    // Read past the end of the archive to authenticate the final encrypted chunk.
    for (;;) {
      SKIFF_TRY(const std::string_view rest, source_.next());
      if (rest.empty()) break;
    }
    if (out_.info.format != (out_.contents ? kFormatWithData : kFormat) || !has_snapshot_)
      return malformed_error();
    if (const Result<void> usable = check_keys(); !usable) {
      return invalid(
          fmt::format("a server would not start from {}: {}", path_, usable.error().message));
    }
    out_.info.path = path_;
    out_.info.bytes = source_.bytes();
    return std::move(out_);
  }

 private:
  Error malformed_error() const {
    return invalid(path_ + " was decrypted, but is not a snapshot that this version can read");
  }
  Error read_error() const { return source_.failure() ? *source_.failure() : malformed_error(); }

  Result<void> check_keys() const {
    SKIFF_CHECK(check_cluster_keys(cluster_files_, out_.info));
    if (root_keys_)
      SKIFF_CHECK(annotate(pki::EncryptionKeys::parse(*root_keys_), "pki/encryption.keys"));
    return {};
  }

  Result<void> advance() {
    auto next = archive_->next();
    if (!next) return read_error();
    entry_ = std::move(*next);
    const bool is_file = !entry_ || (S_ISREG(entry_->mode) && entry_->hard_link_target.empty());
    return is_file ? Result<void>() : malformed_error();
  }

  bool is_at_data() const { return entry_ && entry_->path.starts_with(kDataPrefix); }

  Result<std::string_view> next_data() {
    while (is_at_data()) {
      const Result<std::string_view> bytes = archive_->read();
      if (!bytes) return read_error();
      if (!bytes->empty()) return bytes;
      SKIFF_CHECK(advance());
    }
    return std::string_view();
  }

  // Also goes on to the next entry.
  Result<void> copy_entry(const ByteSink& sink) {
    for (;;) {
      const Result<std::string_view> bytes = archive_->read();
      if (!bytes) return read_error();
      if (bytes->empty()) return advance();
      SKIFF_CHECK(sink(*bytes));
    }
  }

  Result<std::string> read_text(off_t max_bytes) {
    if (entry_->size > max_bytes) return malformed_error();
    std::string text;
    SKIFF_CHECK(copy_entry([&](std::string_view bytes) {
      text += bytes;
      return Result<void>();
    }));
    return text;
  }

  Result<void> read_contents() {
    if (entry_->path != kContentsEntry) return malformed_error();
    SKIFF_TRY(const std::string text, read_text(kMaxContentsBytes));
    auto contents = api::parse_record<SnapshotContents>(text);
    if (!contents || entry_) return malformed_error();
    out_.contents = std::move(*contents);
    return {};
  }

  Result<void> extract_entry() {
    const std::string name = entry_->path;
    if (name == kSnapshotEntry) return extract_snapshot();
    if (name != kMetadataEntry && !is_key_name(name)) return malformed_error();
    SKIFF_TRY(const std::string text, read_text(kMaxKeyFileBytes));
    if (name == kMetadataEntry) return read_metadata(text);
    const std::string file = name.substr(kKeysPrefix.size());
    if (file == kEncryptionKeys) root_keys_ = text;
    if (membership::ClusterPki::includes(file)) cluster_files_[file] = text;
    return directory_.empty() ? Result<void>()
                              : files::write_private(directory_ + "/" + name, text);
  }

  Result<void> read_metadata(const std::string& text) {
    const auto metadata = api::parse_record<ArchiveMetadata>(text);
    if (!metadata) return malformed_error();
    out_.info = metadata->info;
    out_.settings = metadata->settings.value_or(Value());
    return {};
  }

  Result<void> extract_snapshot() {
    has_snapshot_ = true;
    if (directory_.empty()) {
      if (state_fd_ < 0) return advance();
      return copy_entry([this](auto bytes) { return files::write_all(state_fd_, bytes, path_); });
    }
    files::AtomicFile file(directory_ + "/" + kSnapshotEntry);
    SKIFF_CHECK(file.open());
    SKIFF_CHECK(copy_entry(std::bind_front(&files::AtomicFile::write, &file)));
    return file.commit();
  }

  std::string path_;
  DecryptingSource source_;
  std::string directory_;
  std::unique_ptr<ArchiveReader> archive_;
  std::optional<sys::TreeEntry> entry_;  // the current one
  EncryptedSnapshot out_;
  bool has_snapshot_ = false;
  int state_fd_ = -1;
  std::optional<std::string> root_keys_;
  membership::PkiFiles cluster_files_;
};

ByteSource interruptible_source(int fd, const std::string& path, Proceed proceed) {
  return [proceed = std::move(proceed), next = read_from(fd, path)]() -> Result<std::string_view> {
    if (proceed) SKIFF_CHECK(proceed());
    return next();
  };
}

Result<EncryptedSnapshot> read_and_check_data(Reader& reader) {
  std::set<std::string> complete;
  const auto check = [&](const SnapshotInfo&, ByteSource archive) -> Result<void> {
    SKIFF_TRY(complete, check_data_archive(std::move(archive)));
    return {};
  };
  SKIFF_TRY(EncryptedSnapshot out, reader.run(check));
  if (!out.contents) return out;
  for (const VolumeEntry& volume : out.contents->volumes) {
    if (!complete.contains(volume.name))
      return invalid("the snapshot lists, but lacks, volume " + volume.name);
  }
  return out;
}

Result<store::EncryptorPtr> decryptor_for(const std::string& root_keys) {
  SKIFF_TRY(const auto keys, pki::EncryptionKeys::parse(root_keys));
  return membership::Encryption::decryptor(keys, "pki/encryption.keys");
}

DiskOutput::Reserve reserve_of(int fd, const IncludedData* data) {
  struct stat file {
  }, node{};
  const bool is_on_node_disk = data != nullptr && ::fstat(fd, &file) == 0 &&
                               ::stat(data->node.data_dir.c_str(), &node) == 0 &&
                               file.st_dev == node.st_dev;
  return is_on_node_disk ? DiskOutput::Reserve::for_pods : DiskOutput::Reserve::none;
}

}  // namespace

Result<SnapshotInfo> verify_snapshot(const std::string& path, store::EncryptorPtr encryptor) {
  ClusterVersion version = kFirstClusterVersion;
  const auto each = [&](const store::Record& record) {
    if (record.item->key != store::kClusterVersionKey) return;
    version = parse_integer<ClusterVersion>(record.item->value).value_or(0);
  };
  SKIFF_TRY(SnapshotInfo info, store::load_snapshot(path, {"", std::move(encryptor)}, each));
  SKIFF_CHECK(ClusterVersions::supported().check(version));
  return info;
}

Result<void> check_local_keys(const std::string& data_dir) {
  SKIFF_TRY(const auto stored, membership::ClusterPki::read(data_dir + "/pki"));
  if (stored.empty()) return {};
  const auto loaded = membership::ClusterPki::parse(stored, data_dir + "/pki");
  if (loaded) return {};
  return invalid(
      fmt::format("{}; the snapshot has no keys, so repair this file first: see "
                  "docs/reference/repair.md",
                  loaded.error().message));
}

Error missing_root_keys() {
  return bad_request(
      "the snapshot does not include the encryption keys; set --encryption-keys-command as on "
      "the original server");
}

Result<EncryptedSnapshot> verify_encrypted(const std::string& path, const Passphrase& passphrase,
                                           store::EncryptorPtr encryptor) {
  const UniqueFd memory(::memfd_create("snapshot", MFD_CLOEXEC));
  if (memory.get() < 0) return errno_error(errno, "failed to create a file in memory");
  SKIFF_TRY(const UniqueFd file, open_snapshot_file(path));
  Reader reader(read_from(file.get(), path), path, passphrase, "");
  reader.copy_state_to(memory.get());
  SKIFF_TRY(EncryptedSnapshot opened, read_and_check_data(reader));
  if (reader.root_keys()) {
    SKIFF_TRY(encryptor, decryptor_for(*reader.root_keys()));
  }
  if (!encryptor) return missing_root_keys();
  SKIFF_CHECK(verify_snapshot(fmt::format("/proc/self/fd/{}", memory.get()), std::move(encryptor)));
  return opened;
}

bool is_encrypted(const std::string& path) {
  std::ifstream in(path, std::ios::binary);
  std::string begin(pki::kAgeMagic.size(), '\0');
  in.read(begin.data(), static_cast<std::streamsize>(begin.size()));
  return begin == pki::kAgeMagic;
}

Result<EncryptedSnapshot> write_encrypted(Random& random, const std::string& passphrase,
                                          const ClusterKeys& keys, const std::string& snapshot,
                                          const IncludedData* data, const ByteSink& sink) {
  store::EncryptorPtr state_keys = data != nullptr ? data->encryptor : nullptr;
  if (!keys.encryption.empty()) {
    SKIFF_TRY(state_keys, decryptor_for(keys.encryption));
  }
  SKIFF_TRY(const SnapshotInfo info,
            state_keys ? verify_snapshot(snapshot, state_keys) : store::check_snapshot(snapshot));
  // An upload is not read back.
  SKIFF_CHECK(annotate(check_cluster_keys(keys.cluster, info),
                       "a server would not start from the snapshot"));
  ArchiveMetadata metadata{info};
  metadata.info.format = data != nullptr ? kFormatWithData : kFormat;
  metadata.info.time = std::chrono::floor<std::chrono::seconds>(info.time);
  if (keys.settings.is_object()) metadata.settings = keys.settings;
  EncryptedSnapshot out{info, keys.settings, std::nullopt};
  out.info.bytes = 0;
  const auto write = [&](const std::string& bytes) {
    out.info.bytes += bytes.size();
    return sink(bytes);
  };
  pki::AgeEncryptor encryptor(random, passphrase);
  const auto encrypt = [&](std::string_view bytes) { return write(encryptor.add(bytes)); };
  SKIFF_TRY(const auto writer, ArchiveWriter::open(encrypt, Compression::none));
  SKIFF_CHECK(writer->add_text(snapshot_file(kMetadataEntry, info.time),
                               api::record_json(metadata) + "\n"));
  SKIFF_CHECK(add_keys(*writer, keys, info.time));
  SKIFF_CHECK(add_snapshot(*writer, info));
  if (data != nullptr) {
    SKIFF_TRY(out.contents, add_data(*writer, info, data->node, state_keys));
    if (const auto failures = out.contents->failures(); data->replaces && !failures.empty()) {
      return Error{Code::conflict, failures.front() +
                                       "; the earlier snapshot of this name is "
                                       "kept, so give another name to save the rest"};
    }
  }
  SKIFF_CHECK(writer->close());
  SKIFF_CHECK(write(encryptor.finish()));
  return out;
}

Result<EncryptedSnapshot> encrypt_snapshot(Random& random, const std::string& passphrase,
                                           const ClusterKeys& keys, const std::string& snapshot,
                                           const std::string& path, const IncludedData* data) {
  files::AtomicFile file(path);
  SKIFF_CHECK(file.open());
  DiskOutput disk(file.fd(), path, reserve_of(file.fd(), data));
  const auto write = [&](std::string_view bytes) -> Result<void> {
    SKIFF_CHECK(file.write(bytes));
    return disk.account(bytes.size());
  };
  SKIFF_TRY(EncryptedSnapshot out,
            write_encrypted(random, passphrase, keys, snapshot, data, write));
  SKIFF_CHECK(file.sync());
  SKIFF_TRY(const UniqueFd written, open_snapshot_file(file.temporary_path()));
  const Proceed proceed = data != nullptr ? data->node.proceed : nullptr;
  Reader reader(interruptible_source(written.get(), path, proceed), path, {passphrase}, "");
  SKIFF_CHECK(read_and_check_data(reader));
  SKIFF_CHECK(file.commit());
  return out;
}

Result<EncryptedSnapshot> check_encrypted(const std::string& path, const Passphrase& passphrase,
                                          const Proceed& proceed) {
  SKIFF_TRY(const UniqueFd file, open_snapshot_file(path));
  return decrypt_stream(interruptible_source(file.get(), path, proceed), path, passphrase, "",
                        nullptr);
}

Result<EncryptedSnapshot> decrypt_snapshot(const std::string& path, const Passphrase& passphrase,
                                           const std::string& directory,
                                           const ReadData& read_data) {
  SKIFF_TRY(const UniqueFd file, open_snapshot_file(path));
  return decrypt_stream(read_from(file.get(), path), path, passphrase, directory, read_data);
}

Result<EncryptedSnapshot> decrypt_stream(const ByteSource& source, const std::string& name,
                                         const Passphrase& passphrase, const std::string& directory,
                                         const ReadData& read_data) {
  return Reader(source, name, passphrase, directory).run(read_data);
}

}  // namespace skiff::backup
