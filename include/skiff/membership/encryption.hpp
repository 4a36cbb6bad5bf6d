// Encryption at rest: key sources, covered resources and online key rotation.
//
// A new key is first added for decryption only, then becomes the encryption key. Every covered
// object is then rewritten unchanged through the normal write path, which re-encrypts it on every
// server. The old key is needed as long as history retains older versions; after that it can be
// removed (automatically, for generated keys). Progress is saved in DATA_DIR/pki/encryption.json,
// so rotation resumes after a restart.
#pragma once

#include <functional>
#include <memory>
#include <string>
#include <vector>

#include "skiff/api/value.hpp"
#include "skiff/base/atomic_shared_ptr.hpp"
#include "skiff/base/env.hpp"
#include "skiff/pki/encryption.hpp"
#include "skiff/process/options.hpp"
#include "skiff/store/store.hpp"

namespace skiff::membership {

// The store's view of the keys. Thread-safe; the keys can be replaced while it is used.
class KeyEncryptor final : public store::Encryptor {
 public:
  // `prefixes` selects the store keys to encrypt. `random` must be thread-safe and outlive this
  // object.
  KeyEncryptor(Random& random, std::vector<std::string> prefixes, pki::EncryptionKeys keys);

  bool covers(std::string_view key) const override;
  std::string encrypt(std::string_view key, std::string_view value) const override;
  Result<std::string> decrypt(std::string_view key, std::string_view encrypted) const override;

  std::shared_ptr<const pki::EncryptionKeys> keys() const { return keys_.load(); }
  void set_keys(pki::EncryptionKeys keys);
  const std::vector<std::string>& prefixes() const noexcept { return prefixes_; }

 private:
  Random& random_;
  std::vector<std::string> prefixes_;
  AtomicSharedPtr<const pki::EncryptionKeys> keys_;
};

// Maps resources to store key prefixes, e.g. "secrets" to "/core/secrets/". A group may follow
// ("deployments.apps"). Fails for unknown resources, and for Leases and Events.
Result<std::vector<std::string>> encryption_prefixes(const std::vector<std::string>& resources);

// Runs `command` in a shell and returns what it prints; fails when that takes over `limit`, is over
// a mebibyte, or the command fails. Blocks.
Result<std::string> run_key_command(const std::string& command, Duration limit);

class Encryption {
 public:
  // Reads the keys, or makes them in a data directory that has none yet. `env.random` must be
  // thread-safe. Blocks. Fails with one line for the user.
  static Result<std::unique_ptr<Encryption>> open(Env env, const process::ServerOptions& options);
  // Saves the keys received from another server when joining.
  static Result<void> adopt(const process::ServerOptions& options, const std::string& keys_text);

  std::shared_ptr<const store::Encryptor> encryptor() const { return encryptor_; }
  // Returns generated keys, for joining servers; "" if the user supplied the keys.
  std::string generated_keys() const;
  // Returns the keys for an encrypted snapshot, or "" if they come from a command, since those must
  // never be written to disk.
  std::string keys_for_snapshot() const;

  // Starts re-encrypting the objects in `store`, which must outlive `group`. `old_keys_unused`
  // reports that nothing outside the store's history (Raft entries) needs the keys that were used
  // up to a revision.
  void start(TaskGroup& group, store::Store& store,
             std::function<bool(store::Revision)> old_keys_unused);

  // Reloads the keys from the file or command. Fails with conflict if a key still in use is
  // missing.
  Task<Result<void>> reload();
  // Adds `key` for decryption or, with `encrypt`, as the encryption key. Only for generated keys.
  Task<Result<void>> add_key(std::string key, bool encrypt);
  // For `skiff encryption status`.
  api::Value status() const;

 private:
  enum class Source : std::uint8_t { file, command, generated };
  struct Progress {
    std::string encrypted_with;    // the key that all covered objects on this disk use
    std::string resources;         // the resources covered at that time
    store::Revision revision = 0;  // revision at which re-encryption finished
    std::string rotating_to;       // the last key added, until all servers use it
  };
  Encryption(Env env, const process::ServerOptions& options, Source source,
             std::shared_ptr<KeyEncryptor> encryptor, Progress progress);
  static Result<Progress> read_progress(const std::string& path);
  Result<void> write_progress() const;
  bool needs_rewrite() const;
  bool store_needs_other_keys() const;
  void schedule_rewrite();
  Task<void> rewrite();
  Task<bool> rewrite_page(std::string prefix, std::string* from);
  Task<void> retire_old_keys();
  std::string public_origin() const;  // for API responses

  Env env_;
  std::string directory_;
  std::string resources_;  // as given, joined by commas
  std::string origin_;     // file or command
  Source source_;
  std::shared_ptr<KeyEncryptor> encryptor_;
  Progress progress_;
  TaskGroup* group_ = nullptr;
  store::Store* store_ = nullptr;
  std::function<bool(store::Revision)> old_keys_unused_;
  bool rewriting_ = false;
  bool rewrite_pending_ = false;
  bool retiring_ = false;
  std::size_t rewritten_ = 0;
  std::size_t total_ = 0;
};

// Returns a compare-and-swap Op that rewrites the object unchanged, so that it is re-encrypted.
store::Op rewrite_op(const store::Item& item);

}  // namespace skiff::membership
