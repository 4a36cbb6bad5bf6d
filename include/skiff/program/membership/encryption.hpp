// Encryption at rest on one machine: its root keys, and the encryptors that unwrap a store's data
// keys with them. key_rotation.hpp changes the keys of a running cluster.
#pragma once

#include <memory>
#include <set>
#include <string>

#include "skiff/lib/base/atomic_shared_ptr.hpp"
#include "skiff/lib/base/env.hpp"
#include "skiff/lib/pki/encryption.hpp"
#include "skiff/program/daemon/options.hpp"
#include "skiff/storage/store/data_keys.hpp"
#include "skiff/storage/store/store.hpp"

namespace skiff::membership {

// Runs `command` in a shell and returns what it prints; fails when that takes over `limit`, is over
// a mebibyte, or the command fails. Blocks.
Result<std::string> run_key_command(const std::string& command, Duration limit);

// Copies share the root keys. Thread-safe, but calls that change the keys must not overlap.
class Encryption {
 public:
  enum class Source : std::uint8_t { file, command, generated };

  // Reads the root keys, and writes nothing: a generated key is made when it is first needed.
  // `env.random` must be thread-safe. Blocks. Fails with one line for the user.
  static Result<std::unique_ptr<Encryption>> open(Env env, const daemon::ServerOptions& options);
  // Returns an encryptor that only decrypts. Its errors say that the keys are from `origin`.
  static store::EncryptorPtr decryptor(pki::EncryptionKeys root_keys, std::string origin);

  // Returns a new store::DataKeyEncryptor, which knows no data key yet.
  store::EncryptorPtr encryptor() const;
  // Returns an encryptor that uses the root key itself, for files outside a store. Blocks.
  Result<store::EncryptorPtr> root_key_encryptor() const;
  // Creates the data keys of a new cluster. Call it before anything encrypted is written.
  Task<Result<void>> initialize(store::Store* store) const;

  const std::string& node_name() const noexcept { return node_name_; }
  Source source() const noexcept { return source_; }
  // The file or the flag, but never the command, which may contain credentials.
  std::string origin() const;
  // The resources of --encrypt.
  const std::set<std::string>& resources() const noexcept { return resources_; }

  // The keys in memory.
  pki::EncryptionKeys root_keys() const { return *root_keys_->load(); }
  void set_root_keys(pki::EncryptionKeys keys) const;
  // The keys that the next start would have. Blocks.
  Result<pki::EncryptionKeys> read_root_keys() const;
  // Puts `keys` first in the file of generated keys, durably, and in memory. Blocks.
  Result<void> add_root_keys(const pki::EncryptionKeys& keys) const;

  // Returns generated root keys, for joining servers; "" if the user supplied the keys.
  std::string generated_keys() const;
  // Returns the root keys for an encrypted snapshot, or "" if they come from a command, since those
  // must never be written to disk.
  std::string keys_for_snapshot() const;

 private:
  class StoreEncryptor;
  using SharedKeys = AtomicSharedPtr<const pki::EncryptionKeys>;

  Encryption() = default;
  Result<pki::EncryptionKeys> get_or_generate_root_keys() const;
  Result<std::string> create_record(std::string_view previous, const std::string& server) const;

  Clock* clock_ = nullptr;
  Random* random_ = nullptr;
  Source source_ = Source::file;
  std::string location_;  // a file or a command
  std::string node_name_;
  std::set<std::string> resources_;
  std::shared_ptr<SharedKeys> root_keys_ = std::make_shared<SharedKeys>();
};

}  // namespace skiff::membership
