// Encryption at rest on one machine: its root keys, and the encryptors that unwrap a store's data
// keys with them. key_rotation.hpp changes the keys of a running cluster.
#pragma once

#include <memory>
#include <set>
#include <string>

#include "skiff/lib/base/env.hpp"
#include "skiff/program/daemon/root_keyring.hpp"
#include "skiff/storage/store/data_keys.hpp"
#include "skiff/storage/store/store.hpp"

namespace skiff::membership {

struct EncryptionOptions {
  std::string data_dir = {};  // has the root keys, unless one of the next two is set
  std::string keys_file = {};
  std::string keys_command = {};
  std::vector<std::string> resources = {"secrets"};  // or only "none"
  std::string node_name = {};                        // of a running server

  bool has_own_keys() const { return !keys_file.empty() || !keys_command.empty(); }
  // Encryption::open() calls both. The resources are those of the emulated release.
  Result<void> check_source() const;
  Result<void> check_resources() const;
};

class Encryption : public daemon::RootKeyring {
 public:
  // As RootKeyring::open(). `env.random` must be thread-safe.
  static Result<std::unique_ptr<Encryption>> open(Env env, const EncryptionOptions& options);
  // Returns an encryptor that only decrypts. Its errors say that the keys are from `origin`.
  static store::EncryptorPtr decryptor(pki::EncryptionKeys root_keys, std::string origin);

  // Returns a new store::DataKeyEncryptor, which knows no data key yet.
  store::EncryptorPtr encryptor() const;
  // Creates the data keys of a new cluster. Call it before anything encrypted is written.
  Task<Result<void>> initialize(store::Store* store) const;

  const std::string& node_name() const noexcept { return node_name_; }
  // The resources of --encrypt.
  const std::set<std::string>& resources() const noexcept { return resources_; }

  // Returns generated root keys, for joining servers; "" if the user supplied the keys.
  std::string generated_keys() const;
  // Returns the root keys for an encrypted snapshot, or "" if they come from a command, since those
  // must never be written to disk.
  std::string keys_for_snapshot() const;

 private:
  class StoreEncryptor;

  explicit Encryption(RootKeyring keyring) : RootKeyring(std::move(keyring)) {}
  Result<std::string> create_record(std::string_view previous, const std::string& server) const;

  Clock* clock_ = nullptr;
  Random* random_ = nullptr;
  std::string node_name_;
  std::set<std::string> resources_;
};

}  // namespace skiff::membership
