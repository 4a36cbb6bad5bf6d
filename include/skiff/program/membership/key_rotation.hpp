// Changes the keys of a running cluster. A command only records a request in the store. The leader
// carries it out, one rotation at a time, and any later leader continues:
//
//   data key   request; add a key; rewrite the encrypted objects; finish
//   root key   wrap the data keys with the new root key too; wait until every server reports that
//              it has that key; rotate the data key, and wrap with the new root key alone
//
// See docs/internals/store.md.
#pragma once

#include "skiff/lib/base/isolated_calls.hpp"
#include "skiff/lib/base/mutex.hpp"
#include "skiff/program/membership/encryption.hpp"
#include "skiff/program/membership/membership.hpp"

namespace skiff::membership {

struct KeyRecord;

// The response at kNextRootKeyPath.
struct NextRootKey {
  std::string key;

  void json_fields(api::JsonFields& f) { f("key", key); }
};

// Use only on the event loop. Methods that return a task fail with unavailable without a quorum.
class KeyRotation {
 public:
  // Serves next_root_key(), to other servers only.
  static constexpr std::string_view kNextRootKeyPath = "/skiff/v1/next-root-key";

  // The references outlive this, and this outlives the group of start().
  KeyRotation(Env env, Encryption encryption, store::Store& store, ClusterMembership& membership,
              const Identity& identity);

  void start(TaskGroup& group);

  // Requests that arrive before the leader has begun share one rotation.
  Task<Result<void>> rotate_data_key();
  // Generates a root key. Fails with conflict if the user supplies the keys.
  Task<Result<void>> rotate_root_key();
  // Reads the root keys again. A new first key becomes the next root key, and removing that key
  // cancels the change. Fails with conflict, and drops no key, if the current root key is missing.
  Task<Result<void>> reload();
  // For `skiff encryption status`.
  Task<Result<cmdutil::EncryptionStatus>> status();
  // Only "source" and "from" of status(), which need no quorum.
  cmdutil::EncryptionStatus local_status() const;

  // Call before a server is admitted, with the IDs of the root keys that it has. Fails with
  // conflict if it could not read the data keys.
  Task<Result<void>> prepare_join(std::string name, std::vector<std::string> root_keys,
                                  bool accepts_generated);
  // The next root key in base64, if skiff has generated it and this server has it; else not_found.
  Result<std::string> next_root_key() const;

 private:
  enum class Progress : std::uint8_t { done, waiting };
  using Step = Task<Result<Progress>> (KeyRotation::*)();
  using Change = std::function<Result<void>(KeyRecord&)>;

  Task<void> repeat(Step step);
  Task<Result<void>> update(Change change);
  Task<Result<std::set<std::string>>> server_names();

  // On every server.
  Task<Result<Progress>> follow();
  Task<Result<pki::EncryptionKeys>> read_root_keys();
  Task<Result<void>> add_root_key(pki::EncryptionKeys key);
  Task<Result<void>> fetch_root_key(std::string id);
  Result<void> propose(KeyRecord& record, const pki::EncryptionKeys& keys) const;
  void report(KeyRecord& record, const pki::EncryptionKeys& keys) const;

  // On the leader.
  Task<Result<Progress>> lead();
  Result<void> plan(KeyRecord& record, const std::set<std::string>& servers) const;
  Task<Result<void>> rewrite(const KeyRecord* record);
  bool is_leader() const;

  Env env_;
  Encryption encryption_;
  store::Store& store_;
  ClusterMembership& membership_;
  const Identity& identity_;
  Mutex root_keys_mutex_;  // held from reading the root keys until they are reported
  IsolatedCalls reads_;
  bool reported_ = false;  // since this process started
};

}  // namespace skiff::membership
