#include "test_container.hpp"

#include <sched.h>
#include <sys/mount.h>

#include <filesystem>

#include "skiff/lib/base/log.hpp"
#include "skiff/lib/base/scope_exit.hpp"
#include "skiff/lib/linux/host_changes.hpp"
#include "skiff/program/agent/node_runtime.hpp"
#include "skiff/program/agent/test_pods.hpp"
#include "skiff/program/cmdutil/command_line.hpp"
#include "skiff/program/cmdutil/connection.hpp"
#include "skiff/program/daemon/data_ownership.hpp"

namespace skiff::diagnostics {
namespace {

// Hidden by a private tmpfs, because the runtime may mount cgroup hierarchies below it.
constexpr const char* kScratchMount = "/run";

Task<Result<runtime::Image>> copy_own_program(std::string directory) {
  std::error_code ec;
  std::filesystem::create_directories(directory, ec);
  std::filesystem::copy_file(agent::demo_executable("/proc/self/exe"), directory + "/skiff", ec);
  if (ec) co_return unavailable("failed to copy the skiff binary: " + ec.message());
  runtime::Image image;
  image.id = "skiff";
  image.layers.push_back(directory);
  co_return image;
}

Task<Result<void>> run_in_new_runtime(Env env, std::string directory) {
  runtime::RuntimeOptions runtime_options;
  runtime_options.state_dir = directory + "/state";
  runtime_options.data_dir = directory + "/data";
  SKIFF_CO_TRY(const auto runtime, runtime::make_runtime(env, std::move(runtime_options)));
  agent::TestPods::Options options;
  options.image = [directory] { return copy_own_program(directory + "/image"); };
  options.apparmor = "unconfined";  // the default profile is shared with a running node
  agent::TestPods pods(env, *runtime, std::move(options));
  Result<void> outcome = co_await runtime->recover();
  if (outcome) {
    const Result<agent::TestPodInfo> pod = co_await pods.create();
    if (!pod) outcome = pod.error();
  }
  co_await pods.remove_pods();
  co_await runtime->close();
  co_return outcome;
}

Task<Result<void>> run_and_undo(Env env) {
  // The name of the cgroup is derived from this path.
  const std::string directory = kScratchMount + ("/skiff-check-" + env.random->name_suffix(8));
  std::error_code ec;
  std::filesystem::create_directory(directory, ec);
  const sys::HostRecord changes(directory + "/host-changes");
  SKIFF_CO_CHECK(changes.create());
  sys::record_host_changes_in(changes, changes);
  const Result<void> outcome = co_await run_in_new_runtime(env, directory);
  std::vector<std::string> report;
  const Result<void> undone = changes.undo(report);
  co_return outcome ? undone : outcome;
}

}  // namespace

Result<void> run_test_container() {
  if (::unshare(CLONE_NEWNS) != 0 ||
      ::mount(nullptr, "/", nullptr, MS_REC | MS_SLAVE, nullptr) != 0) {
    return errno_error(errno, "failed to create a mount namespace");
  }
  // Hidden mounts stay in the mount table, where the runtime would find those of a running node.
  SKIFF_CHECK(daemon::unmount_below(kScratchMount + std::string("/skiff/cgroup")));
  if (::mount("tmpfs", kScratchMount, "tmpfs", 0, "mode=0755") != 0) {
    return errno_error(errno, "failed to mount a tmpfs");
  }
  const ScopeExit unmount([] { ::umount2(kScratchMount, MNT_DETACH); });
  log::set_level(log::Level::error);  // other checks report what the runtime would warn about
  SKIFF_CHECK(cmdutil::run_task(run_and_undo));
  return {};
}

}  // namespace skiff::diagnostics
