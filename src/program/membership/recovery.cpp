#include "skiff/program/membership/recovery.hpp"

#include <unistd.h>

#include "skiff/program/daemon/data_dir.hpp"
#include "skiff/storage/store/rejoin_advice.hpp"

namespace skiff::membership {

Result<void> check_state_is_present(const daemon::NodeOptions& node) {
  const std::string& directory = node.data_dir;
  const std::string datastore = daemon::NodeRecord::read(directory).datastore;
  std::vector<const char*> required;
  // Both files are written only after a database was created.
  const bool had_database =
      !datastore.empty() || ::access((directory + "/state.db-mark").c_str(), F_OK) == 0;
  // A member of a Raft cluster may get its database back from the others.
  if (had_database && datastore != "raft") required.push_back("/state.db");
  if (!datastore.empty()) {
    required.insert(required.end(), {"/pki/ca.crt", "/pki/ca.key", "/pki/service-account.key"});
  }
  if (datastore == "raft") required.insert(required.end(), {"/server.json", "/raft"});
  for (const char* name : required) {
    const Result<void> present = daemon::check_not_lost(directory + name);
    if (!present) return with_recovery_advice(present.error(), node);
  }
  return {};
}

Error with_recovery_advice(Error error, const daemon::NodeOptions& node) {
  const std::string& data_dir = node.data_dir;
  const bool member = ::access((data_dir + "/server.json").c_str(), F_OK) == 0 ||
                      daemon::NodeRecord::read(data_dir).datastore == "raft";
  if (member) {
    error.message += "; if another server is intact, run skiff server remove " + node.node_name +
                     " there (or skiff server --cluster-reset, if the intact servers are no "
                     "majority), and rejoin this one (" +
                     store::kRejoinAdvice + "); if none is, move " + data_dir +
                     "/server.json and " + data_dir +
                     "/raft away, and start with --cluster-init after a restore";
  }
  for (const auto& feature : node.features) {
    const std::string advice = feature->recovery_advice(node);
    if (!advice.empty()) error.message += "; " + advice;
  }
  return error;
}

}  // namespace skiff::membership
