#include "nodes/node_readiness.hpp"

#include <sys/stat.h>

#include <fstream>

#include "skiff/api/views/core.hpp"
#include "skiff/api/wellknown/kernel_limits.hpp"
#include "skiff/lib/base/print.hpp"
#include "skiff/program/cmdutil/connection.hpp"
#include "skiff/program/cmdutil/local_user.hpp"
#include "skiff/program/cmdutil/node_checks.hpp"

namespace skiff::localcluster {
namespace {

struct StartLog {
  std::string fatal;  // the first such error; later ones are its consequences
  std::string last_line;
  bool node_exited = false;

  StartLog(const std::string& path, std::int64_t offset, const std::string& node) {
    constexpr std::string_view kFatal = "skiff: ";
    std::ifstream in(path);
    in.seekg(offset);
    for (std::string line; std::getline(in, line);) {
      if (fatal.empty() && line.starts_with(kFatal)) fatal = line.substr(kFatal.size());
      if (line.ends_with("node process exited node=" + node)) {
        node_exited = !fatal.empty();  // otherwise it was stopped
      } else {
        last_line = line;
      }
    }
  }

  std::string cause() const {
    if (!fatal.empty()) return fatal;
    return last_line.empty() ? "nothing was logged" : "the log ends with: " + last_line;
  }
};

}  // namespace

Result<Duration> parse_wait(std::string_view text) {
  return cmdutil::parse_duration(fmt::format("{}{}", text, parse_integer(text) ? "s" : ""));
}

Result<Duration> default_wait() {
  const std::string text = cmdutil::getenv_or_empty("SKIFF_WAIT");
  Result<Duration> limit = parse_wait(text.empty() ? "1m" : text);
  if (limit && *limit > Duration::zero()) return limit;
  return bad_request("SKIFF_WAIT: expected a positive duration, such as 5m");
}

void add_wait_flag(cmdutil::Flags& flags, std::optional<Duration>* wait) {
  flags.add("wait", wait, "DURATION",
            "how long to wait for nodes to be ready; with 0, they only have to be registered "
            "(default: $SKIFF_WAIT, then 1m)",
            parse_wait);
}

NodeWaiter::NodeWaiter(Env env, LocalCluster cluster)
    : env_(env), cluster_(std::move(cluster)), start_(env.clock->now()) {
  // A new supervisor gets a new log.
  struct stat status {};
  if (cluster_.supervisor() != 0 && ::stat(cluster_.file("log").c_str(), &status) == 0)
    log_offset_ = status.st_size;
}

Task<Result<void>> NodeWaiter::check(std::string node, NodeStage stage) {
  if (!connected_) {  // the server may not have written its current port yet
    auto made = co_await cmdutil::make_admin_client(env_, cluster_.file("node-1"));
    if (!made) co_return unavailable("the API server has not started");
    admin_ = std::move(*made);
  }
  const client::Ref ref = client::resources::kNodes.at("", node);
  const auto object = co_await admin_->get(ref);
  if (!object) co_return annotate(object.error(), "failed to read its Node");
  connected_ = true;
  if (stage == NodeStage::registered) co_return Result<void>();
  const api::corev1::Node view(object.value()->root());
  SKIFF_CO_CHECK(cmdutil::check_ready_condition(view));
  SKIFF_CO_CHECK(co_await cmdutil::check_kubelet_answers(admin_.get(), node));
  // All nodes share the host's kernel.
  const std::string_view limits = view.annotations()[wellknown::kKernelLimits];
  if (!limits.empty() && !std::exchange(has_warned_, true)) print_err("warning: {}\n", limits);
  co_return Result<void>();
}

Task<Result<void>> NodeWaiter::wait(std::int64_t first, std::int64_t last, NodeStage stage,
                                    Duration limit) {
  constexpr Duration kPollInterval = 10ms, kCheckTimeout = 10s;
  SKIFF_CO_TRY(const LocalClusterSettings settings, cluster_.settings());
  while (first <= last) {
    const std::string node = settings.name_of_node(first);
    const Result<void> reached =
        co_await with_timeout(*env_.clock, kCheckTimeout, "the API server", check(node, stage));
    if (reached) {
      ++first;
      continue;
    }
    const bool ended = cluster_.supervisor() == 0;
    const StartLog logged(cluster_.file("log"), log_offset_, node_name(first));
    // The supervisor ends with the first node. Until then, callers would take the cluster for a
    // running one, and keep the settings with which it has failed.
    if (ended || (logged.node_exited && first != 1)) {
      co_return unavailable(
          fmt::format("{} failed to start: {}", ended ? "the cluster" : node, logged.cause()));
    }
    if (env_.clock->now() - start_ >= limit) {
      co_return Error{Code::timeout, fmt::format("{} is not ready after {} (see --wait): {}\n  {}",
                                                 node, cmdutil::duration_text(limit),
                                                 reached.error().message, logged.cause())};
    }
    co_await env_.clock->sleep_for(kPollInterval);
  }
  co_return Result<void>();
}

}  // namespace skiff::localcluster
