// `skiff install`: installs and upgrades skiff as a system service.
#include <sys/stat.h>
#include <unistd.h>

#include <csignal>
#include <filesystem>

#include "commands.hpp"
#include "detach.hpp"
#include "hardened.hpp"
#include "host_root.hpp"
#include "probation.hpp"
#include "restart_guard.hpp"
#include "saved_settings.hpp"
#include "service_environment.hpp"
#include "service_manager.hpp"
#include "skiff/lib/base/atomic_file.hpp"
#include "skiff/lib/base/files.hpp"
#include "skiff/lib/base/print.hpp"
#include "skiff/lib/linux/kernel.hpp"
#include "skiff/program/agent/addresses.hpp"
#include "skiff/program/agent/options.hpp"
#include "skiff/program/agent/problems.hpp"
#include "skiff/program/cmdutil/command_line.hpp"
#include "skiff/program/cmdutil/config_files.hpp"
#include "skiff/program/cmdutil/paths.hpp"
#include "skiff/program/daemon/data_disk.hpp"
#include "skiff/program/daemon/node_options.hpp"
#include "skiff/program/daemon/proxy_environment.hpp"
#include "skiff/program/daemon/start_error.hpp"
#include "skiff/program/server/options.hpp"
#include "upgrade.hpp"

namespace skiff::install {
namespace {

namespace fs = std::filesystem;
using api::Value;

constexpr const char* kOwnProgram = "/proc/self/exe";

Result<void> record_binaries() {
  const std::string program = kInstalledProgram;
  for (const std::string& path : sys::missing_directories(fs::path(program).parent_path())) {
    SKIFF_CHECK(install_record().add({sys::HostChange::Kind::directory, path}));
  }
  for (const std::string& path :
       {program, previous_program(program), older_program(program), hook_of(program)}) {
    SKIFF_CHECK(install_record().add({sys::HostChange::Kind::file, path + ".new"}));
    // It is either recorded already, or the administrator's.
    if (path == program && cmdutil::path_exists(path)) continue;
    SKIFF_CHECK(install_record().add({sys::HostChange::Kind::file, path}));
  }
  return {};
}

// Copies this binary next to the installed one. It replaces that with commit().
Result<void> stage_binary(files::AtomicFile& program) {
  std::error_code ec;
  fs::create_directories(fs::path(program.temporary_path()).parent_path(), ec);
  SKIFF_CHECK(program.open(0755));
  fs::copy_file(kOwnProgram, program.temporary_path(), fs::copy_options::overwrite_existing, ec);
  if (ec)
    return errno_error(ec.value(),
                       "failed to copy the skiff binary to " + program.temporary_path());
  ::fchmod(program.fd(), 0755);  // the copy has the mode of a download
  return program.sync();
}

// Starts the control plane of a hardened installation, and lets a new agent join it.
Task<Result<void>> start_control_plane(Env env, ServiceManager* service, std::string agent_dir) {
  SKIFF_CO_CHECK(co_await restart_control_plane(env, service));
  if (has_joined(agent_dir)) co_return Result<void>();
  SKIFF_CO_TRY(const std::string token, create_agent_token());
  co_return write_config(cmdutil::kInstalledConfig, {"--token=" + token});
}

// Who has written the service and its configuration.
enum class Installer : std::uint8_t { skiff, package };

const char* program_of(Installer installer) {
  return installer == Installer::package ? kPackagedProgram : kInstalledProgram;
}

// What an installation needs to know of a server's or an agent's options.
struct ServiceOptions : daemon::NodeOptions {
  bool builtin_runtime = true;
  std::string joined_server;  // by a server
};

struct Installation {
  Installer installer = Installer::skiff;
  bool starts = true;
  std::vector<std::string> flags;
  ServiceOptions options;  // with `flags` applied
  Duration health_timeout = kDefaultHealthTimeout;
  // The same for a hardened installation's control plane. The above are then the agent's.
  std::vector<std::string> control_plane_flags;
  std::optional<server::ServerOptions> control_plane;

  bool has_server() const { return !options.agent || control_plane; }
  std::string kubeconfig() const {
    return control_plane ? cmdutil::kHardenedKubeconfig : options.kubeconfig();
  }
};

Result<ServiceOptions> parse_options(bool agent, const std::vector<std::string>& flags) {
  if (agent) {
    SKIFF_TRY(const auto o, agent::parse_agent_options(flags));
    return ServiceOptions{o.node, o.worker.runtime_socket.empty(), ""};
  }
  SKIFF_TRY(const auto o, server::parse_server_options(flags));
  return ServiceOptions{o.node, o.worker.runtime_socket.empty(), o.membership.join.server};
}

// Starts the service with the installed configuration and waits until it is ready.
Task<Result<void>> start_service(Env env, ServiceManager* service, bool agent,
                                 Attempts attempts = Attempts::until_timeout) {
  SKIFF_CO_TRY(const ServiceOptions options,
               parse_options(agent, {"--config", cmdutil::kInstalledConfig}));
  daemon::exempt_cluster_from_proxy(options, options.joined_server);
  if (service->is_hardened()) {
    SKIFF_CO_CHECK(co_await start_control_plane(env, service, options.data_dir));
  }
  co_return co_await restart_node(env, service, options, attempts);
}

Result<void> write_settings(const Installation& requested) {
  // Files that the administrator wrote are not recorded, and so outlive the installation.
  std::vector<sys::HostChange> created;
  for (const char* path : {cmdutil::kInstalledConfig, kEnvironmentFile, kControlPlaneConfig,
                           cmdutil::kHardenedKubeconfig}) {
    std::error_code ec;
    if (fs::exists(fs::symlink_status(path, ec))) continue;
    created.push_back({sys::HostChange::Kind::file, path});
    SKIFF_CHECK(install_record().add(created.back()));
  }
  SKIFF_CHECK(write_config(cmdutil::kInstalledConfig, requested.flags));
  if (requested.control_plane) {
    SKIFF_CHECK(write_config(kControlPlaneConfig, requested.control_plane_flags));
    SKIFF_CHECK(write_admin_kubeconfig(requested.control_plane->node));
  }
  // The proxy of the machine that builds a disk image is not that of the machines which boot it.
  if (requested.starts) SKIFF_CHECK(save_service_environment(kEnvironmentFile));
  for (const sys::HostChange& file : created) {
    if (!cmdutil::path_exists(file.name)) install_record().forget(file);
  }
  return {};
}

Result<void> restart_services(ServiceManager& service) {
  SKIFF_CHECK(service.restart_control_plane());
  return service.restart();
}

// The Debian package has its own service, which always names the hook.
Result<void> write_service(ServiceManager& service, const Installation& requested,
                           Upgrade::Scope scope = {}) {
  const daemon::NodeOptions& options = requested.options;
  const std::string program = program_of(requested.installer);
  const bool packaged = requested.installer == Installer::package;
  ServiceSpec spec;
  spec.hardened = requested.control_plane.has_value();
  spec.command = std::string(kInstalledProgram) + (options.agent ? " agent" : " server") +
                 " --config " + cmdutil::kInstalledConfig;
  if (scope.program || cmdutil::path_exists(previous_program(program))) {
    SKIFF_CHECK(write_hook({program, options.data_dir, packaged, spec.hardened}));
    spec.hook = hook_of(program);
  }
  spec.data_dir = options.data_dir;
  return packaged ? Result<void>() : service.install(spec);
}

// Whether the installed settings would not find, or not decrypt, what is written with the new ones.
bool changes_storage(const Installation& requested) {
  const bool hardened = requested.control_plane.has_value();
  const auto saved =
      read_saved_settings(hardened ? kControlPlaneConfig : cmdutil::kInstalledConfig);
  const Value given = as_settings(hardened ? requested.control_plane_flags : requested.flags);
  for (const auto& [name, value] : given.members()) {
    const bool of_storage = name.starts_with("datastore") || name.starts_with("encryption-keys");
    if (of_storage && (!saved || (*saved)[name] != value)) return true;
  }
  return requested.options.data_dir != cmdutil::installed_data_dir();
}

// `cause` is why the new version was rolled back.
Task<Result<void>> start_previous_version(Env env, ServiceManager* service, bool agent,
                                          Error cause) {
  const Result<void> restored = co_await start_service(env, service, agent);
  const std::string outcome = restored
                                  ? "rolled back to the previous version"
                                  : "the previous version fails too: " + restored.error().message;
  co_return unavailable(cause.message + "; " + outcome);
}

// The new version is ready, and checks its own health.
Task<Result<void>> follow_probation(Env env, ServiceManager* service, Installation requested) {
  const std::string& data_dir = requested.options.data_dir;
  SKIFF_CO_CHECK(co_await wait_for_health_check(env, data_dir, requested.health_timeout));
  if (rollback_warning(data_dir)) {
    co_return co_await start_previous_version(
        env, service, requested.options.agent,
        unavailable("the new version " + rollback_cause(data_dir)));
  }
  print_out(
      "The upgrade is rolled back if skiff becomes unhealthy or fails three times before it has "
      "run for an hour.\n");
  co_return Result<void>();
}

// What the running version does, which the new one must do too.
Task<NodeHealth> measure_installed_version(Env env, const ServiceManager* service, bool agent) {
  const auto installed = parse_options(agent, {"--config", cmdutil::kInstalledConfig});
  if (!installed || !service->active()) co_return NodeHealth();
  daemon::exempt_cluster_from_proxy(*installed, installed->joined_server);
  co_return co_await measure_health(env, *installed);
}

Task<Result<void>> upgrade_service(Env env, ServiceManager* service, files::AtomicFile* program,
                                   Installation requested) {
  const bool agent = requested.options.agent;
  const std::string data_dir = cmdutil::installed_data_dir();
  const bool packaged = requested.installer == Installer::package;
  const std::string path = program_of(requested.installer);
  std::error_code ec;
  Upgrade::Scope scope;
  // Repeating an upgrade must not replace the previous release, which a manual rollback needs.
  scope.program =
      packaged || !cmdutil::path_exists(previous_program(path)) || !is_own_binary_installed();
  SKIFF_CO_CHECK(write_service(*service, requested, scope));
  // The copy of the state guards against a faulty new version. A Raft member must keep what it has
  // acknowledged, however, and a hardened control plane's files are not root's to handle.
  scope.state = !agent && !cmdutil::path_exists(data_dir + "/server.json");
  const bool goes_back = fs::equivalent(kOwnProgram, previous_program(path), ec);
  // A manual rollback must not return to the faulty version.
  const bool on_probation = scope.program && !goes_back && !changes_storage(requested);
  NodeHealth before;
  if (on_probation) before = co_await measure_installed_version(env, service, agent);
  // Without a quorum no version becomes ready. If a manual rollback were then undone, servers could
  // not be repaired one after another.
  const bool keep_if_live =
      requested.has_server() && !scope.state && (goes_back || before.lacks_datastore);
  Upgrade upgrade(data_dir, path);
  RestartGuard guard(*service);
  Result<void> begun = guard.stop();
  if (begun) begun = upgrade.begin(scope);
  if (!begun) {
    // On a full disk, for example. The service must not stay stopped.
    upgrade.finish();
    SKIFF_CO_CHECK(restart_services(*service));
    co_return annotate(begun.error(), "the upgrade was cancelled");
  }
  Result<void> done = packaged ? Result<void>() : write_settings(requested);
  if (done && on_probation) done = upgrade.prepare_probation();
  if (done && on_probation) done = save_baseline(data_dir, {before, requested.health_timeout});
  if (done) done = program->commit();
  if (done) done = co_await start_service(env, service, agent);
  if (done) {
    upgrade.accept();
    if (!on_probation) co_return done;
    co_return co_await follow_probation(env, service, requested);
  }
  if (keep_if_live) {
    const Result<void> live = co_await probe_api(env, requested.kubeconfig(), "/livez");
    if (live) {
      upgrade.accept();
      if (service->is_hardened()) SKIFF_CO_CHECK(service->restart());
      co_return unavailable(fmt::format(
          "the {} version is installed and runs, but is not ready. If there is no quorum, continue "
          "with the next server; otherwise see skiff status",
          goes_back ? "previous" : "new"));
    }
  }
  SKIFF_CO_CHECK(guard.stop());
  SKIFF_CO_CHECK(upgrade.roll_back());
  co_return co_await start_previous_version(env, service, agent, done.error());
}

// Rolls back an upgrade whose `skiff install` has ended before the new version started. `service`
// is null if the service manager calls this before a start.
Result<void> recover_upgrade(ServiceManager* service, Installer installer) {
  Upgrade upgrade(cmdutil::installed_data_dir(), program_of(installer));
  if (!upgrade.lock()) {
    if (service == nullptr) return {};
    return Error{Code::conflict, "another upgrade is in progress"};
  }
  std::optional<RestartGuard> guard;
  if (upgrade.pending() && service != nullptr) SKIFF_CHECK(guard.emplace(*service).stop());
  if (!upgrade.pending()) {
    upgrade.finish();
    return {};
  }
  SKIFF_CHECK(upgrade.roll_back());
  print_err("skiff install: rolled back an interrupted upgrade{}\n",
            service == nullptr ? "; run it again" : "");
  return service != nullptr ? restart_services(*service) : Result<void>();
}

// Replaces only the binary: the service and its configuration belong to the package.
Task<Result<void>> upgrade_package(Env env, ServiceManager* service, bool agent,
                                   Duration health_timeout) {
  Installation requested;
  requested.health_timeout = health_timeout;
  requested.installer = Installer::package;
  SKIFF_CO_TRY(requested.options, parse_options(agent, {"--config", cmdutil::kInstalledConfig}));
  SKIFF_CO_CHECK(co_await check_can_restart(env, service, requested.options));
  files::AtomicFile program(kPackagedProgram, ".new");
  SKIFF_CO_CHECK(stage_binary(program));
  forget_rollback(requested.options.data_dir);
  SKIFF_CO_CHECK(co_await upgrade_service(env, service, &program, requested));
  const daemon::NodeOptions& options = requested.options;
  if (!options.disabled("kubelet") && (!agent || has_joined(options.data_dir)))
    co_await wait_for_node(env, service, options);
  co_return Result<void>();
}

Result<void> check_service_ports(const Installation& requested) {
  const daemon::NodeOptions& node = requested.options;
  const daemon::NodeOptions& api = requested.control_plane ? requested.control_plane->node : node;
  if (requested.has_server()) {
    SKIFF_CHECK(
        daemon::check_port_is_free(api.bind_address, api.https_port,
                                   "-- --https-port; skiff ls shows the ports of local clusters"));
  }
  if (node.disabled("kubelet")) return {};
  return daemon::check_port_is_free(node.bind_address, node.kubelet_port, "-- --kubelet-port");
}

// A service that has never worked must not go on restarting, and succeed when nobody expects it.
Task<Result<void>> start_new_service(Env env, ServiceManager* service, bool agent) {
  const Result<void> started = co_await start_service(env, service, agent, Attempts::one);
  if (started || started.error().code == Code::timeout) co_return started;
  const Result<void> removed = service->remove();
  co_return unavailable(fmt::format(
      "{}; {}. Correct the cause or {}, and run skiff install again", started.error().message,
      removed ? "the service was removed" : removed.error().message, cmdutil::kInstalledConfig));
}

Task<Result<void>> install(Env env, ServiceManager* service, Installation requested) {
  const daemon::NodeOptions& options = requested.options;
  std::error_code ec;
  const bool in_place = fs::equivalent(kOwnProgram, kInstalledProgram, ec);
  const bool is_first = !service->is_installed() && !service->active();
  if (is_first) SKIFF_CO_CHECK(check_service_ports(requested));
  if (!is_first) SKIFF_CO_CHECK(co_await check_can_restart(env, service, options));
  SKIFF_CO_CHECK(record_binaries());
  files::AtomicFile program(kInstalledProgram, ".new");
  if (!in_place) SKIFF_CO_CHECK(stage_binary(program));
  forget_rollback(options.data_dir);
  if (!is_first && !in_place && cmdutil::path_exists(kInstalledProgram)) {
    SKIFF_CO_CHECK(co_await upgrade_service(env, service, &program, requested));
  } else {
    SKIFF_CO_CHECK(write_settings(requested));
    if (!in_place) SKIFF_CO_CHECK(program.commit());
    SKIFF_CO_CHECK(write_service(*service, requested));
    SKIFF_CO_CHECK(co_await (is_first ? start_new_service(env, service, options.agent)
                                      : start_service(env, service, options.agent)));
  }
  print_out("skiff is running under {} and starts at boot. Configuration: {}\n", service->name(),
            cmdutil::kInstalledConfig);
  if (requested.control_plane) {
    print_out("The control plane runs without root. Its configuration: {}\n", kControlPlaneConfig);
  }
  if (requested.has_server()) {
    print_out("\n  export KUBECONFIG={}\n  skiff kubectl get nodes\n", requested.kubeconfig());
  }
  if (options.agent && !has_joined(options.data_dir)) {
    print_out("\nThe agent has not joined its cluster yet; skiff status shows the cause.\n");
  } else if (!options.disabled("kubelet")) {
    co_await wait_for_node(env, service, options);
    print_out("\nA host firewall can block pods; skiff status on a server tests that.\n");
  }
  if (const sys::Finding finding = agent::check_cgroup_controllers(); !finding.ok) {
    print_out("\nWarning: {}\n  {}\n", finding.detail, finding.advice);
  }
  co_return Result<void>();
}

// Required settings may come from an earlier installation or a drop-in file.
std::vector<std::string> with_saved(std::vector<std::string> flags, const std::string& config) {
  if (cmdutil::path_exists(config) || cmdutil::path_exists(config + ".d")) {
    flags.insert(flags.end(), {"--config", config});
  }
  return flags;
}

// Divides `out.flags` between the two services.
Result<void> plan_control_plane(Installation& out) {
  HardenedSettings saved;
  SKIFF_TRY(saved.agent, read_saved_settings(cmdutil::kInstalledConfig));
  SKIFF_TRY(saved.control_plane, read_saved_settings(kControlPlaneConfig));
  if (cmdutil::path_exists(std::string(kControlPlaneConfig) + ".d")) {
    return bad_request(std::string("the control plane reads no drop-in files; move them into ") +
                       kControlPlaneConfig);
  }
  const auto current =
      parse_options(true, with_saved({"--server=https://unused"}, cmdutil::kInstalledConfig));
  if (!current) return annotate(current.error(), "the agent's settings");
  SKIFF_TRY(HardenedSettings settings,
            divide_settings(as_settings(out.flags), saved, current->node_name));
  out.control_plane_flags = as_flags(settings.control_plane);
  SKIFF_TRY(out.control_plane,
            server::parse_server_options(with_saved(out.control_plane_flags, kControlPlaneConfig)));
  const std::string url = out.control_plane->node.local_url();
  if (saved.agent["server"].as_string() != url) settings.agent.set("server", url);
  out.flags = as_flags(settings.agent);
  return {};
}

enum class Mode : std::uint8_t { server, agent, hardened };

// An upgrade keeps the mode.
Result<Mode> choose_mode(const ServiceManager& service, bool agent, bool hardened) {
  if (!hardened && !service.is_hardened()) {
    return agent || service.runs_agent() ? Mode::agent : Mode::server;
  }
  if (agent) {
    return bad_request(
        "a hardened installation includes a server; to harden an agent, give it --seccomp-default "
        "and --node-pod-security baseline");
  }
  if (!service.supports_hardening()) return bad_request("--hardened requires systemd");
  if (has_joined(cmdutil::installed_data_dir()) && !has_control_plane_data()) {
    return Error{Code::conflict, "this machine is an agent; run skiff uninstall first"};
  }
  return Mode::hardened;
}

// Validates the settings before anything is changed.
Result<Installation> plan_installation(std::vector<std::string> flags, Mode mode) {
  const bool agent = mode != Mode::server;
  Installation out;
  SKIFF_TRY(out.flags, with_environment(std::move(flags), mode == Mode::agent));
  if (mode == Mode::hardened) SKIFF_CHECK(plan_control_plane(out));
  SKIFF_TRY(out.options, parse_options(agent, with_saved(out.flags, cmdutil::kInstalledConfig)));
  SKIFF_CHECK(daemon::check_data_disk(out.options.data_dir));
  if (out.control_plane)
    SKIFF_CHECK(check_hardened_options(*out.control_plane, out.options.node_name));
  const bool has_ca_key = cmdutil::path_exists(out.options.data_dir + "/pki/ca.key");
  if (agent && has_ca_key) {
    return Error{Code::conflict, "this machine is a server; run skiff uninstall first"};
  }
  // As after `skiff uninstall --keep-data`, which removes the service that had the role.
  if (!agent && has_joined(out.options.data_dir) && !has_ca_key) {
    return Error{Code::conflict, out.options.data_dir + " has the data of an agent; add " +
                                     (has_control_plane_data() ? "--hardened" : "--agent") +
                                     ", or run skiff uninstall first"};
  }
  return out;
}

Result<void> check_host(const ServiceOptions& options) {
  if (!options.disabled("kubelet") && options.builtin_runtime) SKIFF_CHECK(sys::check_kernel());
  if (options.agent || !options.joined_server.empty()) return {};
  return agent::check_cidrs_of_new_cluster(options);
}

// Uses neither the running service manager nor the kernel, which may be those of a build machine.
Result<void> install_without_start(const std::vector<std::string>& flags, bool agent) {
  SKIFF_TRY(const auto service, ServiceManager::find_installed());
  InstallLock lock;
  SKIFF_CHECK(lock.acquire());
  SKIFF_TRY(const Mode mode, choose_mode(*service, agent, false));
  if (mode == Mode::hardened || has_held_node(cmdutil::installed_data_dir())) {
    return Error{Code::conflict,
                 "skiff has run on this machine, and --no-start could not roll back; omit it"};
  }
  SKIFF_TRY(Installation requested, plan_installation(flags, mode));
  requested.starts = false;
  SKIFF_CHECK(record_binaries());
  files::AtomicFile program(kInstalledProgram, ".new");
  SKIFF_CHECK(stage_binary(program));
  SKIFF_CHECK(write_settings(requested));
  SKIFF_CHECK(program.commit());
  SKIFF_CHECK(write_service(*service, requested));
  print_out(
      "skiff starts under {} at the next boot. Configuration: {}\n"
      "For a disk image, run skiff generalize last.\n",
      service->name(), cmdutil::kInstalledConfig);
  return {};
}

Result<int> exit_code_of(const Result<void>& result) {
  SKIFF_CHECK(result);
  return 0;
}

}  // namespace

Result<int> install_main(cmdutil::CommandLine& line) {
  const bool& agent = line.value(
      "agent", false, "", "install an agent node instead of a server; an upgrade keeps the role");
  const bool& hardened = line.value(
      "hardened", false, "",
      "run the control plane without root, beside an agent that refuses privileged pods; "
      "requires systemd");
  const bool& recover =
      line.value("recover", false, "",
                 "only roll back an interrupted upgrade, as the service does before it starts");
  const bool& packaged = line.value(
      "packaged", false, "",
      "upgrade the service of the Debian package, as the package does when it is installed");
  const auto& host_root = line.value<std::string>(
      "host-root", {}, "DIR",
      "in a privileged pod with hostPID, upgrade the node whose root is mounted at DIR");
  const bool& no_start = line.value("no-start", false, "",
                                    "only enable the service, as in the chroot of a disk image");
  const Duration& health_timeout = line.value<Duration>(
      "health-timeout", kDefaultHealthTimeout, "DURATION",
      "roll an upgrade back once the node has been unhealthy for this long, from 5s to 30m "
      "(default {})",
      cmdutil::Between<Duration>{5s, 30min});
  const char* usage =
      "usage: skiff install [--hardened] [-- SERVER FLAGS]\n"
      "       skiff install --agent -- --server URL --token TOKEN\n\n"
      "Installs and starts skiff as a system service. To upgrade, run it again with a newer "
      "binary:\n"
      "pods keep running, and the upgrade is rolled back if the new version does not become "
      "ready,\nor becomes unhealthy or fails three times before it has run for an hour.\n";
  line.allow_empty_arguments();  // values of server flags
  SKIFF_TRY(const auto rest, line.parse(usage, {0, cmdutil::CommandLine::kUnlimited}));
  if (::geteuid() != 0) return bad_request("must be run as root");
  if (packaged && !rest.empty()) return bad_request("--packaged takes no settings");
  if (no_start && (hardened || recover || packaged || !host_root.empty()))
    return bad_request("--no-start can be combined only with --agent");
  if (no_start) return exit_code_of(install_without_start(rest, agent));
  if (!host_root.empty()) SKIFF_CHECK(enter_host(host_root));
  if (!host_root.empty() && host_root != "/")
    return exit_code_of(install_in_transient_unit(line.args()));
  const Installer installer = packaged ? Installer::package : Installer::skiff;
  if (recover) return exit_code_of(recover_upgrade(nullptr, installer));
  // A lost terminal must not leave the service stopped. Unlike SIG_IGN, a handler is not inherited.
  ::signal(SIGHUP, [](int) {});
  SKIFF_TRY(const auto service, ServiceManager::find());
  if (host_root.empty() && (packaged || service->is_installed())) {
    SKIFF_TRY(const std::optional<int> exit_code, detach_from_caller());
    if (exit_code) return *exit_code;
  }
  InstallLock lock;
  SKIFF_CHECK(lock.acquire());
  SKIFF_CHECK(recover_upgrade(service.get(), installer));
  if (packaged) {
    return cmdutil::run_task(
        [&](Env env) { return upgrade_package(env, service.get(), agent, health_timeout); });
  }
  // A controller may repeat its Job, and also runs one on each node that joins later.
  if (!host_root.empty() && rest.empty() && is_own_binary_installed()) {
    print_out("This version of skiff is already installed.\n");
    return 0;
  }
  SKIFF_TRY(const Mode mode, choose_mode(*service, agent, hardened));
  SKIFF_TRY(Installation requested, plan_installation(rest, mode));
  requested.health_timeout = health_timeout;
  SKIFF_CHECK(check_host(requested.options));
  return cmdutil::run_task([&](Env env) { return install(env, service.get(), requested); });
}

}  // namespace skiff::install
