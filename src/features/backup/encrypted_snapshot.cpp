#include "encrypted_snapshot.hpp"

#include <archive.h>
#include <archive_entry.h>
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

constexpr int kFormat = 1;
constexpr std::size_t kChunkBytes = 256 * 1024;
constexpr std::uint64_t kMaxKeyFileBytes = 1U << 20U;
constexpr const char* kMetadataEntry = "about.json";
constexpr const char* kSnapshotEntry = "state.snapshot";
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

// Encrypts the archive while writing it to the file.
class Writer {
 public:
  Writer(Random& random, const std::string& passphrase, const std::string& path)
      : encryptor_(random, passphrase), file_(path), archive_(archive_write_new()) {}
  ~Writer() { archive_write_free(archive_); }
  Writer(const Writer&) = delete;
  Writer& operator=(const Writer&) = delete;

  Result<void> open() {
    SKIFF_CHECK(file_.open());
    archive_write_set_format_pax_restricted(archive_);
    archive_write_set_bytes_in_last_block(archive_, 1);
    return check(archive_write_open(archive_, this, nullptr, write_callback, nullptr));
  }
  Result<void> begin(const std::string& name, std::uint64_t size, WallTime time) {
    const std::unique_ptr<archive_entry, void (*)(archive_entry*)> entry(archive_entry_new(),
                                                                         archive_entry_free);
    archive_entry_set_pathname(entry.get(), name.c_str());
    archive_entry_set_size(entry.get(), static_cast<la_int64_t>(size));
    archive_entry_set_filetype(entry.get(), AE_IFREG);
    archive_entry_set_perm(entry.get(), 0600);
    archive_entry_set_mtime(entry.get(), std::chrono::system_clock::to_time_t(time), 0);
    return check(archive_write_header(archive_, entry.get()));
  }
  Result<void> data(std::string_view bytes) {
    const la_ssize_t n = archive_write_data(archive_, bytes.data(), bytes.size());
    return check(n == static_cast<la_ssize_t>(bytes.size()) ? ARCHIVE_OK : ARCHIVE_FATAL);
  }
  Result<void> add(const std::string& name, const std::string& text, WallTime time) {
    SKIFF_CHECK(begin(name, text.size(), time));
    return data(text);
  }
  // Completes and syncs the temporary file. The caller commits it.
  Result<void> close() {
    SKIFF_CHECK(check(archive_write_close(archive_)));
    SKIFF_CHECK(file_.write(encryptor_.finish()));
    return file_.sync();
  }
  files::AtomicFile& file() noexcept { return file_; }

 private:
  static la_ssize_t write_callback(archive* /*archive*/, void* self, const void* bytes,
                                   std::size_t size) {
    auto* writer = static_cast<Writer*>(self);
    const std::string_view text(static_cast<const char*>(bytes), size);
    writer->write_result_ = writer->file_.write(writer->encryptor_.add(text));
    return writer->write_result_ ? static_cast<la_ssize_t>(size) : -1;
  }
  Result<void> check(int code) const {
    if (!write_result_) return write_result_;  // a full disk
    if (code == ARCHIVE_OK) return {};
    const char* reason = archive_error_string(archive_);
    return Error{Code::internal,
                 reason != nullptr ? reason : "failed to write the snapshot archive"};
  }

  pki::AgeEncryptor encryptor_;
  files::AtomicFile file_;
  archive* archive_;
  Result<void> write_result_;
};

// Reads a file that a start does not need, such as a certificate that it can issue again.
Result<std::string> read_replaceable(const fs::path& path) {
  const auto has = [&](const char* extension) {
    std::error_code ec;
    return fs::exists(fs::path(path).replace_extension(extension), ec);
  };
  if (has(".crt") && has(".key")) SKIFF_CHECK(pki::load_key_pair(path.parent_path(), path.stem()));
  return files::read(path, kMaxKeyFileBytes);
}

Result<void> add_keys(Writer& writer, const ClusterKeys& keys, WallTime time) {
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
    SKIFF_CHECK(writer.add(std::string(kKeysPrefix) + name, text, time));
  return {};
}

Result<void> add_snapshot(Writer& writer, const SnapshotInfo& info) {
  SKIFF_CHECK(writer.begin(kSnapshotEntry, info.bytes, info.time));
  std::ifstream in(info.path, std::ios::binary);
  std::string chunk(kChunkBytes, '\0');
  std::uint64_t left = info.bytes;
  while (left > 0) {
    in.read(chunk.data(), static_cast<std::streamsize>(std::min<std::uint64_t>(left, kChunkBytes)));
    const auto n = static_cast<std::size_t>(in.gcount());
    if (n == 0) return Error{Code::internal, "failed to read " + info.path};
    SKIFF_CHECK(writer.data(std::string_view(chunk).substr(0, n)));
    left -= n;
  }
  return {};
}

// Supplies decrypted data to libarchive.
class DecryptingSource {
 public:
  DecryptingSource(const std::string& path, const std::string& passphrase)
      : path_(path),
        file_(path, std::ios::binary),
        decryptor_(passphrase),
        chunk_(kChunkBytes, '\0') {}

  Result<void> check_open() const {
    return file_.is_open() ? Result<void>() : errno_error(errno, "failed to read " + path_);
  }
  // The next plain bytes; empty at the proper end.
  Result<std::string_view> next() {
    while (!ended_ && !failure_) {
      file_.read(chunk_.data(), static_cast<std::streamsize>(chunk_.size()));
      const auto n = static_cast<std::size_t>(file_.gcount());
      ended_ = n == 0;
      bytes_ += n;
      auto plain =
          ended_ ? decryptor_.finish() : decryptor_.add(std::string_view(chunk_).substr(0, n));
      if (!plain) {
        failure_ = annotate(plain.error(), path_);
        break;
      }
      plain_ = std::move(*plain);
      if (!plain_.empty()) return std::string_view(plain_);
    }
    if (failure_) return *failure_;
    return std::string_view();
  }
  const std::optional<Error>& failure() const noexcept { return failure_; }
  std::uint64_t bytes() const noexcept { return bytes_; }

  static la_ssize_t read_callback(archive* /*archive*/, void* self, const void** bytes) {
    const auto part = static_cast<DecryptingSource*>(self)->next();
    if (!part) return -1;
    *bytes = part->data();
    return static_cast<la_ssize_t>(part->size());
  }

 private:
  std::string path_;
  std::ifstream file_;
  pki::AgeDecryptor decryptor_;
  std::string chunk_;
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
  Reader(const std::string& path, const std::string& passphrase, std::string directory)
      : path_(path),
        source_(path, passphrase),
        directory_(std::move(directory)),
        archive_(archive_read_new()) {}
  ~Reader() { archive_read_free(archive_); }
  Reader(const Reader&) = delete;
  Reader& operator=(const Reader&) = delete;

  // Without a directory, run() writes the state to `fd`.
  void copy_state_to(int fd) noexcept { state_fd_ = fd; }
  const std::optional<std::string>& root_keys() const noexcept { return root_keys_; }

  Result<EncryptedSnapshot> run() {
    SKIFF_CHECK(source_.check_open());
    archive_read_support_format_tar(archive_);
    if (archive_read_open(archive_, &source_, nullptr, DecryptingSource::read_callback, nullptr) !=
        ARCHIVE_OK) {
      return read_error();
    }
    for (;;) {
      archive_entry* entry = nullptr;
      const int code = archive_read_next_header(archive_, &entry);
      if (code == ARCHIVE_EOF) break;
      if (code != ARCHIVE_OK) return read_error();
      SKIFF_CHECK(extract_entry(entry));
    }
    // Read past the end of the archive to authenticate the final encrypted chunk.
    for (;;) {
      SKIFF_TRY(const std::string_view rest, source_.next());
      if (rest.empty()) break;
    }
    if (out_.info.format != kFormat || !has_snapshot_) return malformed_error();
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
    SKIFF_TRY(const auto cluster, membership::ClusterPki::parse(cluster_files_, "pki"));
    if (!out_.info.cluster.empty() && out_.info.cluster != cluster.permanent_id) {
      return invalid("pki/cluster-id does not match the saved state");
    }
    if (root_keys_)
      SKIFF_CHECK(annotate(pki::EncryptionKeys::parse(*root_keys_), "pki/encryption.keys"));
    return {};
  }

  Result<void> extract_entry(archive_entry* entry) {
    const char* raw = archive_entry_pathname(entry);
    const std::string name = raw == nullptr ? "" : raw;
    if (archive_entry_filetype(entry) != AE_IFREG) return malformed_error();
    if (name == kSnapshotEntry) return extract_snapshot();
    const auto size = static_cast<std::uint64_t>(archive_entry_size(entry));
    if ((name != kMetadataEntry && !is_key_name(name)) || size > kMaxKeyFileBytes)
      return malformed_error();
    std::string text(size, '\0');
    if (archive_read_data(archive_, text.data(), size) != static_cast<la_ssize_t>(size)) {
      return read_error();
    }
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
      const int code = state_fd_ < 0 ? archive_read_data_skip(archive_)
                                     : archive_read_data_into_fd(archive_, state_fd_);
      return code == ARCHIVE_OK ? Result<void>() : read_error();
    }
    files::AtomicFile file(directory_ + "/" + kSnapshotEntry);
    SKIFF_CHECK(file.open());
    std::string chunk(kChunkBytes, '\0');
    while (const la_ssize_t n = archive_read_data(archive_, chunk.data(), chunk.size())) {
      if (n < 0) return read_error();
      SKIFF_CHECK(file.write(std::string_view(chunk).substr(0, static_cast<std::size_t>(n))));
    }
    return file.commit();
  }

  std::string path_;
  DecryptingSource source_;
  std::string directory_;
  archive* archive_;
  EncryptedSnapshot out_;
  bool has_snapshot_ = false;
  int state_fd_ = -1;
  std::optional<std::string> root_keys_;
  membership::PkiFiles cluster_files_;
};

Result<SnapshotInfo> verify_with_keys(const std::string& path, const std::string& root_keys) {
  SKIFF_TRY(const auto keys, pki::EncryptionKeys::parse(root_keys));
  return verify_snapshot(path, membership::Encryption::decryptor(keys, "pki/encryption.keys"));
}

template <class Read>
auto try_passphrase(const Passphrase& passphrase, const Read& read) {
  auto result = read(passphrase.text);
  if (result || result.error().code != Code::unauthorized) return result;
  return read(passphrase.alternative());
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

static Result<SnapshotInfo> verify_in_memory(const std::string& path, const std::string& passphrase,
                                             store::EncryptorPtr encryptor) {
  const UniqueFd memory(::memfd_create("snapshot", MFD_CLOEXEC));
  if (memory.get() < 0) return errno_error(errno, "failed to create a file in memory");
  Reader reader(path, passphrase, "");
  reader.copy_state_to(memory.get());
  SKIFF_TRY(const EncryptedSnapshot opened, reader.run());
  const std::string state = fmt::format("/proc/self/fd/{}", memory.get());
  if (!reader.root_keys() && !encryptor) return missing_root_keys();
  SKIFF_CHECK(reader.root_keys() ? verify_with_keys(state, *reader.root_keys())
                                 : verify_snapshot(state, std::move(encryptor)));
  return opened.info;
}

Result<SnapshotInfo> verify_encrypted(const std::string& path, const Passphrase& passphrase,
                                      store::EncryptorPtr encryptor) {
  return try_passphrase(
      passphrase, [&](const std::string& text) { return verify_in_memory(path, text, encryptor); });
}

bool is_encrypted(const std::string& path) {
  std::ifstream in(path, std::ios::binary);
  std::string begin(pki::kAgeMagic.size(), '\0');
  in.read(begin.data(), static_cast<std::streamsize>(begin.size()));
  return begin == pki::kAgeMagic;
}

Result<void> encrypt_snapshot(Random& random, const std::string& passphrase,
                              const ClusterKeys& keys, const std::string& snapshot,
                              const std::string& path) {
  SKIFF_TRY(const SnapshotInfo info, keys.encryption.empty()
                                         ? store::check_snapshot(snapshot)
                                         : verify_with_keys(snapshot, keys.encryption));
  ArchiveMetadata metadata{info};
  metadata.info.format = kFormat;
  metadata.info.time = std::chrono::floor<std::chrono::seconds>(info.time);
  if (keys.settings.is_object()) metadata.settings = keys.settings;
  Writer writer(random, passphrase, path);
  SKIFF_CHECK(writer.open());
  SKIFF_CHECK(writer.add(kMetadataEntry, api::record_json(metadata) + "\n", info.time));
  SKIFF_CHECK(add_keys(writer, keys, info.time));
  SKIFF_CHECK(add_snapshot(writer, info));
  SKIFF_CHECK(writer.close());
  SKIFF_CHECK(Reader(writer.file().temporary_path(), passphrase, "").run());
  return writer.file().commit();
}

Result<EncryptedSnapshot> check_encrypted(const std::string& path, const Passphrase& passphrase) {
  return decrypt_snapshot(path, passphrase, "");
}

Result<EncryptedSnapshot> decrypt_snapshot(const std::string& path, const Passphrase& passphrase,
                                           const std::string& directory) {
  return try_passphrase(
      passphrase, [&](const std::string& text) { return Reader(path, text, directory).run(); });
}

}  // namespace skiff::backup
