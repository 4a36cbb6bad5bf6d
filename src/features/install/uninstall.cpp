// `skiff uninstall`: removes the service and the node, and undoes their changes to the host.
#include <unistd.h>

#include "commands.hpp"
#include "hardened.hpp"
#include "saved_settings.hpp"
#include "service_manager.hpp"
#include "skiff/lib/base/print.hpp"
#include "skiff/lib/base/text.hpp"
#include "skiff/program/agent/cleanup.hpp"
#include "skiff/program/cmdutil/command_line.hpp"
#include "skiff/program/cmdutil/connection.hpp"
#include "skiff/program/cmdutil/paths.hpp"
#include "skiff/program/daemon/data_dir_lock.hpp"
#include "skiff/program/daemon/data_disk.hpp"
#include "skiff/program/daemon/data_ownership.hpp"
#include "upgrade.hpp"

namespace skiff::install {
namespace {

struct UninstallArguments {
  std::string data_dir;
  bool with_control_plane = false;  // that of a hardened installation
  bool keep_data = false;
  bool yes = false;
};

Result<std::string> data_dir_to_uninstall(const std::string& given) {
  // The default directory is not the one that an unreadable file names.
  if (given.empty()) SKIFF_CHECK(read_installed_settings());
  const std::string installed = cmdutil::installed_data_dir();
  if (given.empty()) return installed;
  if (install_record().exists() && cmdutil::normal_path(given) != installed) {
    return Error{Code::conflict, "the installed service uses " + installed +
                                     "; run skiff uninstall without --data-dir first"};
  }
  return cmdutil::normal_path(given);
}

Result<void> confirm_data_deletion(const UninstallArguments& arguments) {
  SKIFF_TRY(const daemon::DataEntries entries, daemon::list_data(arguments.data_dir));
  if (entries.own.empty() && !arguments.with_control_plane) return {};
  if (arguments.with_control_plane) {
    print_out("This deletes the control plane's data in {}\n", kControlPlaneDataDir);
  }
  if (!entries.own.empty()) {
    print_out("This deletes the cluster state and volumes in {}: {}\n", arguments.data_dir,
              join(entries.own, ", "));
  }
  return arguments.yes ? Result<void>()
                       : cmdutil::confirm_deletion("the data in " + arguments.data_dir);
}

Result<void> remove_installation(const UninstallArguments& arguments,
                                 std::vector<std::string>& report) {
  if (arguments.with_control_plane) {
    if (!arguments.keep_data) SKIFF_CHECK(remove_control_plane_data());
    report.push_back(std::string(arguments.keep_data ? "Kept" : "Removed") +
                     " the control plane's data in " + kControlPlaneDataDir);
  }
  if (arguments.keep_data) {
    report.push_back("Kept the data in " + arguments.data_dir);
  } else {
    SKIFF_TRY(const daemon::DataEntries entries, daemon::list_data(arguments.data_dir));
    SKIFF_CHECK(daemon::remove_data(arguments.data_dir));
    if (!entries.own.empty()) report.push_back("Removed skiff's data in " + arguments.data_dir);
    if (!entries.foreign.empty()) {
      report.push_back("Kept what skiff did not create in " + arguments.data_dir + ": " +
                       join(entries.foreign, ", "));
    }
    daemon::forget_data_disk(arguments.data_dir);
  }
  // Last, because a repeated command needs the binary and the configuration.
  SKIFF_CHECK(install_record().undo(report));
  for (const std::string path :
       {kInstalledProgram, cmdutil::kInstalledConfig, kEnvironmentFile, kControlPlaneConfig}) {
    if (!cmdutil::path_exists(path)) continue;
    report.push_back("Kept " + path + ", which skiff install did not create");
  }
  return {};
}

Task<Result<void>> uninstall(Env env, UninstallArguments arguments) {
  // Another directory belongs to a node that was started by hand.
  arguments.with_control_plane =
      has_control_plane_data() && (arguments.data_dir.empty() || install_record().exists());
  SKIFF_CO_TRY(arguments.data_dir, data_dir_to_uninstall(arguments.data_dir));
  const std::string data_dir = arguments.data_dir;
  if (!arguments.keep_data) {
    SKIFF_CO_CHECK(daemon::check_data_disk(data_dir));  // its data would silently stay
    SKIFF_CO_CHECK(confirm_data_deletion(arguments));
  }
  InstallLock lock;
  SKIFF_CO_CHECK(daemon::check_data_dir_formats(data_dir));
  if (install_record().exists()) SKIFF_CO_CHECK(lock.acquire());
  // Under another init system, the administrator stops skiff.
  if (const auto service = ServiceManager::find()) {
    SKIFF_CO_CHECK((*service)->remove());
    if (install_record().exists()) (*service)->remove_log();
  }
  const Result<UniqueFd> data_lock = co_await daemon::lock_data_dir(env.clock, data_dir);
  if (!data_lock && data_lock.error().code == Code::conflict) {
    co_return Error{Code::conflict, "a manually started skiff process is using " + data_dir +
                                        "; stop it and try again"};
  }
  std::vector<std::string> report;
  Result<void> done = co_await agent::clean_up_node(env, data_dir, &report);
  if (done) done = remove_installation(arguments, report);
  for (const std::string& line : report) print_out("{}.\n", line);
  if (done) print_out("Uninstalled skiff.\n");
  co_return done;
}

}  // namespace

Result<int> uninstall_main(cmdutil::CommandLine& line) {
  UninstallArguments arguments;
  line.add("data-dir", &arguments.data_dir, "DIR",
           "data directory of a node that was started without skiff install (default: the one in "
           "/etc/skiff.yaml, or /var/lib/skiff)");
  line.add("keep-data", &arguments.keep_data, "", "keep the cluster's state and volumes");
  line.add("yes", &arguments.yes, "", "delete the data without asking on a terminal", 'y');
  const char* usage =
      "usage: skiff uninstall\n\n"
      "Stops the service and all pods, undoes skiff's changes to this machine, and deletes its "
      "data.\n";
  SKIFF_CHECK(line.parse(usage));
  if (::geteuid() != 0) return bad_request("must be run as root");
  return cmdutil::run_task([&](Env env) { return uninstall(env, arguments); });
}

}  // namespace skiff::install
