// A node's copy on disk of the API objects that it reads, from which it runs while no API server
// answers. Agents and servers share it; see docs/decisions/0131-pods-without-the-api.md.
#pragma once

#include <memory>
#include <set>
#include <string>
#include <vector>

#include "skiff/api/client/client.hpp"
#include "skiff/program/agent/problems.hpp"
#include "skiff/program/daemon/root_keyring.hpp"
#include "skiff/program/daemon/scrubber.hpp"

namespace skiff::agent {

class OfflineClient;
class OfflineStore;

// What the cached pods of a node are for.
enum class CachedPods : std::uint8_t {
  for_network,  // an ordinary agent starts none of them
  autonomous,   // the node starts all, and the control plane does not replace them
  long_running  // a server stores and starts only those that are meant to run forever
};

// Use on the strand of `env`, unless a method says otherwise.
class OfflineCache {
 public:
  struct Options {
    std::string data_dir;
    std::string node_name;
    CachedPods pods = CachedPods::for_network;
  };

  // Reads the files. The first root key of `keys` encrypts. `api` outlives this. Blocks.
  OfflineCache(Env env, client::Client& api, daemon::RootKeyring keys, Options options);
  ~OfflineCache();

  // Deletes the files of a cache that is not open. Blocks.
  static void discard(const std::string& data_dir);

  // Uses `api`, records its responses, and answers from them during an outage.
  client::Client& client();
  // Starts, through supervise(), the tasks that write the files and probe the API. For the time of
  // `patience`, a list waits for the API instead of using the cache.
  void start(TaskGroup& group, Duration patience = {});
  // Writes all changes. Call it after the tasks have ended.
  Task<void> flush();

  // Whether the cache can list this node's pods, and whether that list has any.
  bool lists_pods() const;
  bool has_pods() const;
  // The servers of the cluster when the API last answered, as https://HOST:PORT.
  std::vector<std::string> servers() const;

  // Call these two before the client is used. `running` has the UIDs of the pods that run now.

  // Stops listing the node's pods if a running one was not stored. That pod would otherwise lose
  // its NetworkPolicies.
  void require_pods(const std::set<std::string>& running);
  // For a node whose pods the control plane may have replaced meanwhile. Forgets the pods and
  // volume attachments that must not exist twice.
  Task<void> forget_exclusive(std::set<std::string> running);

  // Rewrites the files that have another root key than the first.
  void reencrypt();
  // The row may be used on any strand, until this is destroyed.
  daemon::ScrubbedFile scrubbed_files();
  NodeProblems::Problem problem() const;

 private:
  Env env_;
  Options options_;
  std::unique_ptr<OfflineStore> store_;
  std::unique_ptr<OfflineClient> client_;
};

}  // namespace skiff::agent
