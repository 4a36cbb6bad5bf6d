#include "skiff/features/localcluster/delegation.hpp"

#include <unistd.h>

#include "skiff/lib/base/files.hpp"
#include "skiff/lib/base/text.hpp"
#include "skiff/lib/linux/cgroup.hpp"
#include "skiff/lib/linux/program.hpp"

namespace skiff::localcluster {
namespace {

constexpr const char* kSystemdRun = "/usr/bin/systemd-run";

// Returns the cgroup v2 hierarchy, if there is no other.
std::optional<sys::CgroupLayout::Hierarchy> unified_hierarchy() {
  const auto layout = sys::detect_cgroup_layout(sys::real_system());
  if (!layout || !layout->unified()) return std::nullopt;
  return layout->hierarchies.front();
}

}  // namespace

DelegatedScope find_delegated_scope() {
  const auto hierarchy = unified_hierarchy();
  if (::geteuid() == 0 || !hierarchy || ::access(kSystemdRun, X_OK) != 0) return {};
  DelegatedScope scope;
  scope.command = {kSystemdRun, "--user", "--scope", "--quiet", "--collect",
                   "--description=skiff cluster", "--property=Delegate=yes",
                   // systemd signals all processes at once. Only the supervisor acts on this one.
                   "--property=KillSignal=SIGURG", "--"};
  // XDG_RUNTIME_DIR is another user's, or unset, after su and sudo.
  scope.environment = {
      fmt::format("DBUS_SESSION_BUS_ADDRESS=unix:path=/run/user/{}/bus", ::geteuid())};
  sys::Program probe{.argv = scope.command, .environment = scope.environment, .timeout = 20s};
  probe.argv.insert(
      probe.argv.end(),
      {"/bin/sh", "-c", R"(IFS=: read _ _ own </proc/self/cgroup; cat "$0$own/cgroup.controllers")",
       hierarchy->mount_point});
  const auto result = sys::run_program(probe);
  if (!result || result->status != 0) return {};
  scope.controllers = split_nonempty<std::string>(result->output, " \n");
  return std::ranges::count(scope.controllers, "memory") != 0 ? scope : DelegatedScope();
}

std::string unenforced_limits(const DelegatedScope& scope) {
  if (scope.command.empty()) {
    return "resource limits and pod metrics are off; they need cgroups v2 and a systemd session";
  }
  if (std::ranges::count(scope.controllers, "cpu") != 0) return "";
  return "CPU limits are not enforced (add cpu to Delegate= of user@.service)";
}

bool has_delegated_cgroup() {
  const auto hierarchy = unified_hierarchy();
  if (!hierarchy || std::ranges::count(hierarchy->controllers, "memory") == 0) return false;
  const std::string own = hierarchy->mount_point + hierarchy->own_path;
  const auto processes = files::read(own + "/cgroup.procs");
  return processes && trim(*processes) == fmt::to_string(::getpid()) &&
         ::access((own + "/cgroup.subtree_control").c_str(), W_OK) == 0;
}

}  // namespace skiff::localcluster
