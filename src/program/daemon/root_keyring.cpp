#include "skiff/program/daemon/root_keyring.hpp"

#include <fcntl.h>
#include <unistd.h>
#include <filesystem>
#include "skiff/api/text_file.hpp"
#include "skiff/lib/base/atomic_file.hpp"
#include "skiff/lib/base/files.hpp"
#include "skiff/lib/base/unique_fd.hpp"
#include "skiff/lib/linux/program.hpp"
#include "skiff/program/daemon/protected_files.hpp"

namespace skiff::daemon {
namespace {

constexpr Duration kCommandTimeout = 30s;

constexpr std::string_view kFileHeader =
    "# Root keys for encryption at rest, newest first. Older snapshots need the older ones.\n"
    "# Anyone with this file and the database can read the Secrets. Keep a copy with your "
    "backups.\n";

// A key that the user has just written may be the only one that opens the store a moment later.
Result<void> sync_key_file(const std::string& path) {
  std::error_code ec;
  const std::string target = std::filesystem::canonical(path, ec);
  if (ec || !std::filesystem::is_regular_file(target, ec)) return {};  // such as a pipe
  const UniqueFd file(::open(target.c_str(), O_RDONLY | O_CLOEXEC));
  if (file && ::fsync(file.get()) == 0) return files::sync_parent_directory(target);
  const int code = errno;
  if (code == EINVAL || code == EROFS) return {};  // read-only media
  return errno_error(code, "failed to sync " + path);
}

}  // namespace

RootKeyring::RootKeyring(pki::EncryptionKeys keys, std::string origin)
    : location_(std::move(origin)) {
  set_root_keys(std::move(keys));
}

Result<RootKeyring> RootKeyring::open(const std::string& data_dir, const std::string& file,
                                      const std::string& command) {
  RootKeyring out(pki::EncryptionKeys(), "");
  if (!file.empty()) {
    out.location_ = file;
  } else if (!command.empty()) {
    out.source_ = Source::command;
    out.location_ = command;
  } else {
    out.source_ = Source::generated;
    out.location_ = data_dir + "/pki/encryption.keys";
    out.proved_keys_ = read_proved_root_keys(data_dir);
  }
  SKIFF_TRY(pki::EncryptionKeys keys, out.read_root_keys());
  out.set_root_keys(std::move(keys));
  return out;
}

std::string RootKeyring::origin() const {
  return source_ == Source::command ? "--encryption-keys-command" : location_;
}

void RootKeyring::set_root_keys(pki::EncryptionKeys keys) const {
  root_keys_->store(std::make_shared<const pki::EncryptionKeys>(std::move(keys)));
}

Result<pki::EncryptionKeys> RootKeyring::read_root_keys() const {
  const Result<std::string> text = source_ == Source::command
                                       ? run_key_command(location_, kCommandTimeout)
                                   : source_ == Source::file ? api::read_text_file(location_)
                                                             : files::read(location_);
  if (!text && text.error().code == Code::not_found && source_ == Source::generated) {
    return pki::EncryptionKeys();
  }
  if (!text) return annotate(text.error(), "encryption keys");
  SKIFF_TRY(auto keys,
            annotate(pki::EncryptionKeys::parse(*text), "encryption keys of " + origin()));
  if (source_ == Source::file) SKIFF_CHECK(sync_key_file(location_));
  return keys;
}

Result<void> RootKeyring::add_root_keys(const pki::EncryptionKeys& keys) const {
  SKIFF_ENSURE(source_ == Source::generated, "the user's key file must not be written");
  SKIFF_TRY(const pki::EncryptionKeys stored, read_root_keys());
  pki::EncryptionKeys all = root_keys().with(stored).with(keys);
  SKIFF_CHECK(write_protected(location_, std::string(kFileHeader) + all.to_text()));
  set_root_keys(std::move(all));
  return {};
}

Result<pki::EncryptionKeys> RootKeyring::get_or_generate_root_keys(Random& random) const {
  if (root_keys().size() == 0) SKIFF_CHECK(add_root_keys(pki::EncryptionKeys::generate(random)));
  return root_keys();
}

Result<std::string> run_key_command(const std::string& command, Duration limit) {
  const std::string what = "the key command";  // its text may contain credentials
  auto result = sys::run_program({.argv = {"sh", "-c", command}, .timeout = limit});
  if (!result && result.error().code == Code::timeout) {
    return Error{Code::unavailable, what + " timed out"};
  }
  if (!result && result.error().code == Code::too_large) {
    return Error{Code::unavailable, what + " exceeded the output size limit"};
  }
  if (!result) return result.error();
  if (result->status == 0) return std::move(result->output);
  const std::string output_note =
      result->errors.empty() ? "" : " printed \"" + result->errors + "\" and";
  return Error{Code::unavailable, what + output_note + " failed"};
}

}  // namespace skiff::daemon
