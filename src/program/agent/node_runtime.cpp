#include "skiff/program/agent/node_runtime.hpp"

#include "skiff/lib/base/files.hpp"
#include "skiff/lib/base/log.hpp"
#include "skiff/program/cmdutil/paths.hpp"
#include "skiff/program/daemon/data_dir.hpp"
#include "skiff/program/daemon/protected_files.hpp"

namespace skiff::agent {
namespace {

std::string runtime_record_path(const std::string& data_dir) { return data_dir + "/cri-socket"; }

}  // namespace

std::string last_runtime_socket(const std::string& data_dir) {
  return files::read_or_empty(runtime_record_path(data_dir));
}

bool runtime_ran_since_boot(const std::string& data_dir) {
  return cmdutil::path_exists(daemon::runtime_state_dir(data_dir) + "/sandboxes");
}

runtime::RemoteOptions remote_options(const std::string& data_dir, const std::string& socket) {
  return {socket, daemon::runtime_state_dir(data_dir), data_dir + "/runtime",
          data_dir + "/kubelet/seccomp"};
}

Result<std::unique_ptr<runtime::Runtime>> make_node_runtime(Env env, const std::string& data_dir,
                                                            const std::string& socket) {
  const runtime::RemoteOptions paths = remote_options(data_dir, socket);
  if (!socket.empty()) return runtime::make_remote_runtime(env, paths);
  runtime::RuntimeOptions options;
  options.state_dir = paths.state_dir;
  options.data_dir = paths.data_dir;
  options.netns_dir = runtime::kStandardNetnsDirectory;
  options.seccomp_profile_root = paths.seccomp_profile_root;
  // Held for each probe and hook, outside the pod's cgroup. A test pod's report must fit.
  options.exec_output_limit = 32 << 10;
  return runtime::make_runtime(env, std::move(options));
}

Task<Result<void>> remove_all_pods(Env env, std::string data_dir) {
  const std::string socket = last_runtime_socket(data_dir);
  if (socket.empty() && !runtime_ran_since_boot(data_dir)) co_return Result<void>();
  SKIFF_CO_TRY(const auto runtime, make_node_runtime(env, data_dir, socket));
  Result<void> outcome = co_await runtime->recover();
  if (!outcome && !socket.empty()) {
    outcome = unavailable("failed to remove this node's pods: " + outcome.error().message +
                          "; start that runtime, or remove " + runtime_record_path(data_dir) +
                          " if none of them runs");
  }
  for (const runtime::SandboxStatus& sandbox : runtime->list_sandboxes()) {
    const Result<void> removed = co_await runtime->remove_sandbox(sandbox.id);
    if (outcome && !removed) outcome = removed;
  }
  co_await runtime->close();
  co_return outcome;
}

Task<Result<void>> switch_runtime(Env env, std::string data_dir, std::string socket) {
  if (socket == last_runtime_socket(data_dir)) co_return Result<void>();
  // A mistyped socket must neither end the pods nor be recorded.
  if (!socket.empty()) {
    SKIFF_CO_TRY(const auto next, make_node_runtime(env, data_dir, socket));
    const Result<void> usable = co_await next->recover();
    co_await next->close();
    SKIFF_CO_CHECK(usable);
  }
  log::info("agent", "selecting the container runtime; containers of another one are replaced");
  SKIFF_CO_CHECK(co_await remove_all_pods(env, data_dir));
  co_return daemon::write_protected(runtime_record_path(data_dir), socket);
}

}  // namespace skiff::agent
