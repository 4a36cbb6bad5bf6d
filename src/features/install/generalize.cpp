// `skiff generalize`: removes what is particular to this node, so that each machine which boots a
// copy of the disk makes its own.
#include <unistd.h>

#include <filesystem>

#include "commands.hpp"
#include "hardened.hpp"
#include "saved_settings.hpp"
#include "service_manager.hpp"
#include "skiff/lib/base/print.hpp"
#include "skiff/lib/base/text.hpp"
#include "skiff/program/agent/cleanup.hpp"
#include "skiff/program/cmdutil/paths.hpp"
#include "skiff/program/daemon/data_dir_lock.hpp"
#include "skiff/program/daemon/data_disk.hpp"
#include "skiff/program/daemon/data_ownership.hpp"
#include "skiff/program/daemon/node_state.hpp"
#include "skiff/program/daemon/unique_name.hpp"
#include "upgrade.hpp"

namespace skiff::install {
namespace {

struct GeneralizeArguments {
  std::string data_dir;
  bool yes = false;
};

// Settings that hold a secret or an address, or name a file that does.
constexpr const char* kParticularSettings[] = {
    "advertise-address", "bind-address", "datastore", "encryption-keys", "kubeconfig",
    "node-external-ip",  "node-ip",      "token",     "token-file"};

// The service manager and the runtime state in /run are then those of the build machine.
bool is_chroot_with_outer_run() {
  std::error_code ec;
  return std::filesystem::equivalent("/run", "/proc/1/root/run", ec) &&
         !std::filesystem::equivalent("/", "/proc/1/root", ec);
}

Result<void> check_can_generalize(const std::string& data_dir, const api::Value& settings) {
  if (has_control_plane_data()) {
    return bad_request(
        "a hardened installation cannot be generalized; run skiff install --hardened on each "
        "machine");
  }
  if (!settings["node-name"].as_string().empty()) {
    return bad_request(fmt::format(
        "all machines would have the name {}; remove node-name from {} and its drop-in files",
        settings["node-name"].as_string(), cmdutil::kInstalledConfig));
  }
  if (has_held_node(data_dir) && is_chroot_with_outer_run())
    return bad_request("this chroot shares /run with its host; unmount it, and try again");
  SKIFF_CHECK(daemon::check_data_disk(data_dir));
  return daemon::check_data_dir_formats(data_dir);
}

Result<void> confirm_generalization(const GeneralizeArguments& arguments) {
  if (!has_held_node(arguments.data_dir)) return {};
  print_out("This deletes the keys, cluster state, snapshots and volumes in {}.\n",
            arguments.data_dir);
  return arguments.yes ? Result<void>()
                       : cmdutil::confirm_deletion("the cluster in " + arguments.data_dir);
}

Result<void> report_what_is_shared(const std::string& data_dir, const api::Value& settings) {
  SKIFF_TRY(const daemon::DataEntries entries, daemon::list_node_state(data_dir));
  std::vector<std::string> kept = entries.foreign;
  std::erase(kept, "lost+found");
  if (!kept.empty()) {
    print_out("Kept what skiff did not create in {}, with everything in it: {}.\n", data_dir,
              join(kept, ", "));
  }
  std::vector<std::string> shared;
  for (const char* name : kParticularSettings) {
    if (settings.has(name)) shared.emplace_back(name);
  }
  if (!shared.empty()) print_out("All machines share these settings: {}.\n", join(shared, ", "));
  return {};
}

Task<Result<void>> generalize(Env env, GeneralizeArguments arguments) {
  SKIFF_CO_TRY(const api::Value settings, read_installed_settings());
  const std::string installed = cmdutil::installed_data_dir();
  const std::string data_dir = arguments.data_dir =
      arguments.data_dir.empty() ? installed : cmdutil::normal_path(arguments.data_dir);
  const api::Value own_settings = data_dir == installed ? settings : api::Value::object();
  SKIFF_CO_CHECK(check_can_generalize(data_dir, own_settings));
  SKIFF_CO_CHECK(confirm_generalization(arguments));
  InstallLock lock;
  SKIFF_CO_CHECK(lock.acquire());
  const auto service = ServiceManager::find();
  if (service && data_dir == installed && !is_chroot_with_outer_run()) {
    // It is not active between two attempts to start, and may not exist.
    const Result<void> stopped = (*service)->stop();
    if ((*service)->active()) SKIFF_CO_CHECK(stopped);
  }
  SKIFF_CO_CHECK(daemon::claim_data_dir(data_dir));
  SKIFF_CO_TRY(const UniqueFd directory, co_await daemon::lock_data_dir(env.clock, data_dir));
  std::vector<std::string> undone;
  if (has_held_node(data_dir))
    SKIFF_CO_CHECK(co_await agent::clean_up_node(env, data_dir, &undone));
  SKIFF_CO_CHECK(daemon::remove_node_state(data_dir));
  daemon::record_data_mount_point(data_dir);
  SKIFF_CO_CHECK(daemon::request_unique_name(data_dir));
  for (const char* path : {data_dir.c_str(), "/etc"}) SKIFF_CO_CHECK(flush_file_system(path));
  SKIFF_CO_CHECK(report_what_is_shared(data_dir, own_settings));
  print_out(
      "The next start makes new keys and a new node name. Power this machine off and copy its "
      "disk; do not boot it first.\n");
  co_return Result<void>();
}

}  // namespace

Result<int> generalize_main(cmdutil::CommandLine& line) {
  GeneralizeArguments arguments;
  line.add("data-dir", &arguments.data_dir, "DIR",
           "data directory (default: the one in /etc/skiff.yaml, or /var/lib/skiff)");
  line.add("yes", &arguments.yes, "", "delete the cluster without asking on a terminal", 'y');
  const char* usage =
      "usage: skiff generalize\n\n"
      "The last step in making a disk image. Stops skiff and all pods, and deletes the node's "
      "keys, "
      "cluster\nstate and volumes. Keeps the service, its configuration, images and manifests. "
      "Each machine that\nboots the image gets its own keys and node name.\n";
  SKIFF_CHECK(line.parse(usage));
  if (::geteuid() != 0) return bad_request("must be run as root");
  return cmdutil::run_task([&](Env env) { return generalize(env, arguments); });
}

}  // namespace skiff::install
