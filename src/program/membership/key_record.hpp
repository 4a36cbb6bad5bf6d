// The value of store::kDataKeysKey: the data keys, and the state of their rotation. It changes only
// by compare-and-swap. Keys are named by their IDs, and resources as in --encrypt.
#pragma once

#include <map>
#include <set>

#include "skiff/lib/pki/encryption.hpp"
#include "skiff/storage/store/store.hpp"

namespace skiff::membership {

struct KeyRecord {
  using Resources = std::set<std::string>;
  // What a server has reported about itself.
  struct Server {
    Resources resources;
    std::string next_root_key;  // it would have this key after a restart
    bool operator==(const Server&) const = default;
  };

  std::string data_key;  // the one that encrypts
  std::string root_key;
  std::string next_root_key;  // replaces `root_key` once all servers have it; may be empty
  // All data keys that the store has ever had, encrypted with each of those two root keys.
  std::map<std::string, std::string> wrapped;
  std::map<std::string, std::string> retired;  // former root keys, and when they were replaced
  Resources resources;                         // to encrypt
  Resources rewriting;                         // may have objects from before `data_key`
  bool rotation_requested = false;
  std::map<std::string, Server> servers;
  store::Revision revision = 0;  // of the stored record; 0: there is none

  static Result<KeyRecord> parse(std::string_view json);
  // Reads the local copy. Fails with not_found if there is none.
  static Result<KeyRecord> read(const store::Store& store);
  std::string to_json() const;

  // The one definition of "needed", for a cluster and for a snapshot.
  bool needs(const std::string& root) const { return wrapped.contains(root); }
  // Returns the data keys. Fails with kUnreadableKeys; the message names `origin`.
  Result<pki::EncryptionKeys> unwrap(const pki::EncryptionKeys& roots,
                                     const std::string& origin) const;
  // Sets `data_key` and `wrapped`. Fails with not_found unless `roots` has both root keys.
  Result<void> wrap(Random& random, const pki::EncryptionKeys& data_keys,
                    const pki::EncryptionKeys& roots);

  bool operator==(const KeyRecord&) const = default;
};

// Writes `json` if the stored record has the revision `expect`. Fails like Store::commit().
Task<Result<void>> commit_key_record(store::Store* store, std::string json, store::Revision expect);

// The author of that record, and of re-encrypted objects.
store::Author encryption_author();

// Maps "secrets" to "/core/secrets/", and "deployments.apps" to "/apps/deployments/".
std::string resource_prefix(std::string_view resource);

}  // namespace skiff::membership
