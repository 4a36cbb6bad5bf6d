// Waits for the nodes of a local cluster, and finds the cause if they do not start.
#pragma once

#include "skiff/api/client/http_client.hpp"
#include "skiff/features/localcluster/local_cluster.hpp"
#include "skiff/program/cmdutil/flags.hpp"

namespace skiff::localcluster {

// A duration, or a number of seconds.
Result<Duration> parse_wait(std::string_view text);
// $SKIFF_WAIT, or else a minute. Never zero.
Result<Duration> default_wait();
void add_wait_flag(cmdutil::Flags& flags, std::optional<Duration>* wait);

enum class NodeStage : std::uint8_t { registered, ready };

// Create it before the nodes are started: it ignores what the log has until then.
class NodeWaiter {
 public:
  NodeWaiter(Env env, LocalCluster cluster);

  // Waits for the nodes from `first` to `last`. Fails with unavailable as soon as the cluster or
  // the node has exited, and with timeout at `limit` after the construction. Errors name the cause.
  Task<Result<void>> wait(std::int64_t first, std::int64_t last, NodeStage stage, Duration limit);
  // The administrator's. Valid once a wait() has succeeded.
  client::HttpClient* admin() const { return admin_.get(); }

 private:
  Task<Result<void>> check(std::string node, NodeStage stage);

  Env env_;
  LocalCluster cluster_;
  TimePoint start_;
  std::int64_t log_offset_ = 0;
  std::shared_ptr<client::HttpClient> admin_;
  bool connected_ = false;  // admin_ has had an answer
  bool has_warned_ = false;
};

}  // namespace skiff::localcluster
