// A machine's root keys for encryption at rest. A server wraps the store's data keys with them, and
// an agent encrypts its offline cache.
#pragma once

#include <memory>
#include <string>
#include "skiff/lib/base/atomic_shared_ptr.hpp"
#include "skiff/lib/base/env.hpp"
#include "skiff/lib/pki/encryption.hpp"

namespace skiff::daemon {

// Runs `command` in a shell and returns what it prints; fails when that takes over `limit`, is over
// a mebibyte, or the command fails. Blocks.
Result<std::string> run_key_command(const std::string& command, Duration limit);

// Copies share the keys. Thread-safe, but calls that change the keys must not overlap.
class RootKeyring {
 public:
  enum class Source : std::uint8_t { file, command, generated };
  using SharedKeys = AtomicSharedPtr<const pki::EncryptionKeys>;

  // Reads the keys, and writes nothing: a generated key is made when it is first needed. Blocks.
  // They are in `data_dir` if `file` and `command` are "". Fails with one line for the user.
  static Result<RootKeyring> open(const std::string& data_dir, const std::string& file,
                                  const std::string& command);
  // Holds `keys`, which errors attribute to `origin`.
  RootKeyring(pki::EncryptionKeys keys, std::string origin);

  Source source() const noexcept { return source_; }
  // The file or the flag, but never the command, which may contain credentials.
  std::string origin() const;

  // The keys in memory.
  pki::EncryptionKeys root_keys() const { return *root_keys_->load(); }
  void set_root_keys(pki::EncryptionKeys keys) const;
  // Those, followed by the generated keys that had last worked when this was opened. A start needs
  // them if somebody has replaced the file. They never encrypt.
  pki::EncryptionKeys decryption_keys() const { return proved_keys_.with(root_keys()); }
  // The keys that the next start would have. Blocks.
  Result<pki::EncryptionKeys> read_root_keys() const;
  // Puts `keys` first in the file of generated keys, durably, and in memory. Blocks.
  Result<void> add_root_keys(const pki::EncryptionKeys& keys) const;
  // Returns the keys in memory, after adding a new one if there is none. Blocks.
  Result<pki::EncryptionKeys> get_or_generate_root_keys(Random& random) const;

 private:
  Source source_ = Source::file;
  std::string location_;  // a file or a command
  pki::EncryptionKeys proved_keys_;
  std::shared_ptr<SharedKeys> root_keys_ = std::make_shared<SharedKeys>();
};

}  // namespace skiff::daemon
