// The files of the offline cache: one encrypted file per API response in DATA_DIR/offline. Used on
// the node's strand only.
#pragma once

#include <map>
#include <memory>
#include <string>

#include "offline_policy.hpp"
#include "skiff/api/client/client.hpp"
#include "skiff/lib/base/mutex.hpp"
#include "skiff/lib/base/shares.hpp"
#include "skiff/lib/pki/encryption.hpp"

namespace skiff::agent {

// The last response to one request.
struct CachedResponse {
  enum class Verb : std::uint8_t { get, list, token };

  std::string key;  // identifies the request
  Verb verb = Verb::get;
  client::Ref ref;
  std::map<api::NamespacedName, api::ObjectPtr> objects;  // for a get: empty if it was not found

  // The rest is not stored.
  std::int64_t revision = 0;  // of a list; 0 if it was read from disk
  int watches = 0;            // open watches of a list
  bool used = false;          // since the last garbage collection
  bool served = false;        // a list was used in place of the server's
  bool incomplete = false;    // the list lacks objects, and must not be served
  bool dirty = false;         // differs from the file
  bool lazy = false;          // and only by changes of Urgency::lazy
  int awaited = 0;            // changes of Urgency::durable that are not in the file yet
  std::string file_key;       // the ID of the root key of its file; "" if it has none
  bool removed = false;
  TimePoint next_write{};  // at the earliest
  TimePoint lazy_until{};
  Shares::Lease lease;  // of its namespace's share
};
using CachedResponsePtr = std::shared_ptr<CachedResponse>;

class OfflineStore {
 public:
  static constexpr const char* kName = "offline";

  // Files are discarded if the node has become autonomous or has ceased to be: their pods were not
  // protected from replacement, or are no longer. Namespaces share the `capacity`, a number of
  // responses.
  OfflineStore(Env env, std::string directory, daemon::RootKeyring keys, CachedPods pods,
               std::size_t capacity = 4096);

  // Reads all files and deletes those that are unusable. Blocks.
  void load();
  // Reads all files from the disk, slowly, and rewrites those that are damaged.
  Task<Result<void>> scrub();
  // Both call `report` before they remove or replace a damaged file, on a thread that may block.
  using Reporter = std::function<void(const std::string& path, const std::string& what)>;
  void on_damage(Reporter report) { report_ = std::move(report); }
  // The same for a file that names another key, as all do once the user has replaced the key.
  void on_unknown_key(Reporter report) { report_unknown_key_ = std::move(report); }

  const std::map<std::string, CachedResponsePtr>& all() const noexcept { return responses_; }
  CachedResponsePtr find(const std::string& key) const;  // null when absent
  // Returns the existing or a new response. If the cache is full, a new one displaces the oldest of
  // the namespace that has the most, or is not kept.
  CachedResponsePtr find_or_add(const std::string& key, CachedResponse::Verb verb, client::Ref ref);
  bool failing() const noexcept { return failing_; }  // the latest write failed
  // Whether a new list of `ref` might not be kept.
  bool may_refuse_list(const client::Ref& ref) const noexcept;
  CachedPods pods() const noexcept { return pods_; }
  // Rewrites the files that have another root key than the first.
  void reencrypt();
  // Schedules a write. Large responses are written less often, to limit flash wear.
  void changed(const CachedResponsePtr& response, Urgency urgency = Urgency::throttled);
  // Returns once the file has all changes of Urgency::durable, or is deleted.
  Task<void> wait_until_durable(CachedResponsePtr response);
  Task<void> remove(CachedResponsePtr response);

  Task<void> run();    // writes changes until cancelled
  Task<void> flush();  // writes all changes now

 private:
  std::string path_of(const std::string& key) const;
  Result<CachedResponsePtr> read_file(const std::string& path) const;
  std::string encode(const CachedResponse& response) const;
  bool insert(const CachedResponsePtr& response);  // false if there is no room
  void evict(const std::string& key);
  // Returns once the file is current. If it cannot be written, it is deleted instead.
  Task<void> save(CachedResponsePtr response);
  Task<void> save_due(TimePoint now);

  Env env_;
  std::string directory_;
  daemon::RootKeyring keys_;
  CachedPods pods_;
  std::size_t capacity_;
  Shares shares_{capacity_, Shares::WhenLargest::refuse};
  std::map<std::string, CachedResponsePtr> responses_;  // by key
  std::vector<CachedResponsePtr> evicted_;              // whose files have yet to be deleted
  Reporter report_ = [](const std::string&, const std::string&) {};
  Reporter report_unknown_key_ = report_;
  Signal changed_;
  Mutex write_mutex_{env_.executor};
  bool failing_ = false;  // the latest write failed
};

}  // namespace skiff::agent
