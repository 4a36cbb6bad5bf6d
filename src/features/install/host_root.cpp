#include "host_root.hpp"

#include <unistd.h>

#include <algorithm>
#include <boost/algorithm/string/replace.hpp>
#include <cstdlib>
#include <filesystem>

#include "service_manager.hpp"
#include "skiff/lib/linux/program.hpp"
#include "skiff/program/cmdutil/paths.hpp"
#include "upgrade.hpp"

namespace skiff::install {

Result<void> enter_host(const std::string& root) {
  // systemctl works only with the root directory and the process IDs of systemd.
  std::error_code ec;
  if (!std::filesystem::equivalent(root, "/proc/1/root", ec)) {
    return bad_request(root +
                       " is not the root directory of process 1; run a privileged pod with "
                       "hostPID, and mount the hostPath / there");
  }
  if (::chroot(root.c_str()) != 0 || ::chdir("/") != 0) {
    return errno_error(errno, "failed to enter " + root);
  }
  // The pod's variables must not be saved as the node's settings or proxy.
  ::clearenv();
  ::setenv("PATH", "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin", 1);
  // OpenRC would start the service as a child of this process, inside the container.
  if (!cmdutil::path_exists("/run/systemd/system")) {
    return bad_request("--host-root requires systemd; run skiff install on the host");
  }
  if (!cmdutil::path_exists(kServiceUnit) || !cmdutil::path_exists(kInstalledProgram)) {
    return bad_request(
        "--host-root upgrades only a service of skiff install; upgrade this node in the way that "
        "it was installed");
  }
  return {};
}

Result<void> install_in_transient_unit(std::vector<std::string> args) {
  // $0 is this process' ID. If that is reused, no user's or container's binary may run as root.
  // systemd-run's own --pipe and --wait would require a D-Bus daemon.
  constexpr const char* kScript = R"(cd /proc/$0; test -O .; test root -ef /; )"
                                  R"(exec 3<exe >>fd/1 2>>fd/2; cd /; )"
                                  R"(exec /proc/self/fd/3 install "$@")";
  const std::string pid = fmt::to_string(::getpid());
  args.insert(std::ranges::find(args, "--"), "--host-root=/");
  args.insert(args.begin(), {"/bin/sh", "-ec", kScript, pid});
  sys::Program unit;
  unit.argv = {"systemd-run",
               "--unit=skiff-upgrade-" + pid,
               "--description=skiff: upgrade",
               "--service-type=oneshot",
               "--collect",
               "--quiet",
               "--"};
  // systemd would expand variables.
  for (const std::string& arg : args) unit.argv.push_back(boost::replace_all_copy(arg, "$", "$$"));
  unit.timeout = 1h;
  SKIFF_TRY(const sys::ProgramResult result, sys::run_program(unit));
  if (result.status == 0) return {};
  return unavailable(result.errors.empty() ? "the upgrade failed" : result.errors);
}

bool is_own_binary_installed() {
  return ::access(kInstalledProgram, R_OK) == 0 &&
         have_equal_contents("/proc/self/exe", kInstalledProgram);
}

}  // namespace skiff::install
