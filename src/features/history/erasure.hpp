// Erases deleted Secrets from the history of every server. A request stores a record. Each server
// that sees one erases its own history, and confirms that in another record. Both are ordinary
// keys, so a server that is down, or whose release does not know them, catches up later.
#pragma once

#include <string>
#include <vector>

#include "skiff/api/record.hpp"
#include "skiff/controlplane/apiserver/extensions.hpp"
#include "skiff/controlplane/registry/registry.hpp"
#include "skiff/lib/base/mutex.hpp"

namespace skiff::history {

// POST ?namespace=&name=[&discardAll=true] returns an ErasureStatus, and can be repeated.
// GET ?namespace= returns ErasedSecrets.
inline constexpr const char* kErasuresPath = "/skiff/v1/erasures";

struct ErasureStatus {
  std::int64_t revision = 0;   // of the deletion
  bool exists = false;         // a newer Secret has the name
  bool replicated = false;     // the datastore is Raft or etcd
  bool discarded_all = false;  // it is etcd
  std::vector<std::string> pending_servers;

  void json_fields(api::JsonFields& f) {
    f("revision", revision);
    f("exists", exists);
    f("replicated", replicated);
    f("discardedAll", discarded_all);
    f("pendingServers", pending_servers);
  }
};

struct ErasedSecrets {
  std::map<std::string, std::int64_t> revisions;  // of their deletions, by name

  void json_fields(api::JsonFields& f) { f("revisions", revisions); }
};

// Use on the event loop.
class Eraser {
 public:
  // `registry` outlives this.
  Eraser(registry::Registry& registry, std::string server_name);

  // Valid for as long as this is.
  apiserver::Route route();
  // Applies the records, until it is cancelled.
  Task<void> run();

 private:
  Task<Result<void>> serve(apiserver::RouteCall* call);
  Task<Result<ErasureStatus>> erase(apiserver::RouteCall* call);
  Task<Result<store::ItemPtr>> record_erasure(apiserver::RouteCall* call, std::string key);
  Task<Result<void>> apply_records();
  store::Revision confirmed_by(const std::string& server) const;

  registry::Registry& registry_;
  store::Store& store_;
  std::string server_name_;
  Mutex mutex_;                  // held while records are applied
  store::Revision applied_ = 0;  // the newest record that this process has applied
};

}  // namespace skiff::history
