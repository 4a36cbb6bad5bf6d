#include "service_manager.hpp"

#include <fcntl.h>
#include <sys/wait.h>
#include <unistd.h>

#include <boost/asio/as_tuple.hpp>
#include <boost/asio/ip/tcp.hpp>
#include <filesystem>

#include "hardened.hpp"
#include "skiff/api/client/resource.hpp"
#include "skiff/api/views/core.hpp"
#include "skiff/lib/base/atomic_file.hpp"
#include "skiff/lib/base/files.hpp"
#include "skiff/lib/base/print.hpp"
#include "skiff/lib/linux/spawn.hpp"
#include "skiff/program/cmdutil/cluster_status.hpp"
#include "skiff/program/cmdutil/connection.hpp"
#include "skiff/program/cmdutil/node_checks.hpp"
#include "skiff/program/cmdutil/own_context.hpp"
#include "skiff/program/cmdutil/paths.hpp"
#include "skiff/program/daemon/data_dir.hpp"
#include "skiff/program/daemon/start_error.hpp"
#include "skiff/program/membership/key_files.hpp"
#include "upgrade.hpp"

namespace skiff::install {
namespace {

namespace fs = std::filesystem;

// Commands are constant strings, so they need no quoting.
bool try_run(const std::string& command) {
  const int status = std::system((command + " >/dev/null 2>&1").c_str());  // NOLINT
  return WIFEXITED(status) && WEXITSTATUS(status) == 0;
}

Result<void> run(const std::string& command) {
  if (try_run(command)) return {};
  return Error{Code::unavailable, "command failed: " + command};
}

Result<void> write(const fs::path& path, const std::string& text, mode_t mode) {
  files::AtomicFile file(path.string());
  SKIFF_CHECK(file.open(mode));
  SKIFF_CHECK(file.write(text));
  SKIFF_CHECK(file.sync());
  return file.commit();
}

bool is_agent_service(const char* service_file) {
  return files::read_or_empty(service_file).find("agent --config") != std::string::npos;
}

// A directory whose disk is not mounted yet is empty, and would get a new cluster.
std::string mount_requirement(const std::string& directory) {
  std::error_code ec;
  std::string line = "RequiresMountsFor=\"";
  for (const char c : fs::weakly_canonical(directory, ec).string()) {
    if (c == '\n') return "";
    if (c == '%') line += '%';
    if (c == '"' || c == '\\') line += '\\';
    line += c;
  }
  return ec ? "" : line + "\"\n";
}

// `prefix` is that of systemd's commands.
std::string hook_lines(const ServiceSpec& spec, std::string_view prefix, std::string_view service) {
  if (spec.hook.empty()) return "";
  return fmt::format("ExecStartPre={0}{1} start {2}\nExecStopPost={0}{1} stop {2}\n", prefix,
                     spec.hook, service);
}

// DynamicUser also makes the file system read-only, except for StateDirectory and a private /tmp.
// The agent starts later, so that it never sees an upgrade that is being rolled back.
std::string control_plane_unit(const ServiceSpec& spec) {
  constexpr std::string_view kFormat = R"([Unit]
Description=skiff: control plane without root
After=network-online.target nss-lookup.target
Wants=network-online.target
Before=skiff.service
StartLimitIntervalSec=0
{}
[Service]
{}ExecStart={} server --data-dir {} --config ${{CREDENTIALS_DIRECTORY}}/config
LoadCredential=config:{}
EnvironmentFile=-{}
Restart=always
RestartSec=1
WatchdogSec=120
OOMScoreAdjust=-999
MemoryMax=75%
LimitNOFILE=1048576

DynamicUser=yes
StateDirectory=skiff-control-plane
StateDirectoryMode=0700
UMask=0077
CapabilityBoundingSet=
NoNewPrivileges=yes
InaccessiblePaths=-/run/dbus -/var/log
ReadOnlyPaths=/sys/fs/cgroup
PrivateDevices=yes
PrivateIPC=yes
ProtectClock=yes
ProtectHome=yes
ProtectHostname=yes
ProtectKernelLogs=yes
ProtectKernelModules=yes
ProtectKernelTunables=yes
ProtectProc=invisible
RestrictAddressFamilies=AF_INET AF_INET6 AF_NETLINK AF_UNIX
RestrictNamespaces=yes
RestrictRealtime=yes
LockPersonality=yes
MemoryDenyWriteExecute=yes
SystemCallArchitectures=native
SystemCallFilter=@system-service
SystemCallFilter=~@privileged
SystemCallErrorNumber=EPERM

[Install]
WantedBy=multi-user.target
)";
  const std::string before = hook_lines(spec, "-+", "skiff-control-plane");
  return fmt::format(kFormat, mount_requirement(spec.data_dir), before, kInstalledProgram,
                     kControlPlaneDataDir, kControlPlaneConfig, kEnvironmentFile);
}

class Systemd final : public ServiceManager {
 public:
  enum class State : std::uint8_t { running, installed };
  explicit Systemd(State state) : state_(state) {}

  std::string_view name() const override { return "systemd"; }
  bool runs_agent() const override { return is_agent_service(kServiceUnit); }
  bool is_installed() const override { return cmdutil::path_exists(kServiceUnit); }
  std::string log_command() const override {
    return fmt::format("journalctl --no-pager -n 20 -u skiff{}",
                       is_hardened() ? " -u skiff-control-plane" : "");
  }
  Result<void> install(const ServiceSpec& spec) override {
    const std::string before = hook_lines(spec, "-", "skiff");
    // Pods belong to their shims and outlive the server: only the server itself is stopped.
    const std::string unit = R"([Unit]
Description=skiff: Kubernetes in a single binary
After=network-online.target nss-lookup.target containerd.service crio.service
Wants=network-online.target
StartLimitIntervalSec=0
)" + mount_requirement(spec.data_dir) +
                             R"(
[Service]
)" + before + "ExecStart=" + spec.command +
                             R"(
EnvironmentFile=-)" + kEnvironmentFile +
                             R"(
KillMode=process
Delegate=yes
Restart=always
RestartSec=1
WatchdogSec=120
OOMScoreAdjust=-999
MemoryMax=75%
LimitNOFILE=1048576
TasksMax=infinity

[Install]
WantedBy=multi-user.target
)";
    if (spec.hardened) SKIFF_CHECK(write(kControlPlaneUnit, control_plane_unit(spec), 0644));
    SKIFF_CHECK(write(kServiceUnit, unit, 0644));
    if (state_ == State::running) SKIFF_CHECK(run("systemctl daemon-reload"));
    if (spec.hardened) SKIFF_CHECK(run("systemctl enable skiff-control-plane"));
    SKIFF_CHECK(run("systemctl enable skiff"));
    return flush_file_system(kServiceUnit);
  }
  Result<void> restart() override { return run("systemctl restart skiff"); }
  bool supports_hardening() const override { return true; }
  bool is_hardened() const override { return cmdutil::path_exists(kControlPlaneUnit); }
  Result<void> restart_control_plane() override {
    return is_hardened() ? run("systemctl restart skiff-control-plane") : Result<void>();
  }
  Result<void> stop() override {
    return run(is_hardened() ? "systemctl stop skiff skiff-control-plane" : "systemctl stop skiff");
  }
  std::string start_command() const override {
    return is_hardened() ? "systemctl start skiff skiff-control-plane" : "systemctl start skiff";
  }
  bool active() const override { return try_run("systemctl is-active skiff"); }
  Result<void> remove() override {
    for (const fs::path unit : {kServiceUnit, kControlPlaneUnit}) {
      std::error_code ec;
      if (!cmdutil::path_exists(unit)) continue;
      SKIFF_CHECK(run("systemctl disable --now " + unit.stem().string()));
      fs::remove(unit, ec);
      SKIFF_CHECK(run("systemctl daemon-reload"));
    }
    return {};
  }

 private:
  static constexpr const char* kControlPlaneUnit =
      "/etc/systemd/system/skiff-control-plane.service";

  State state_;
};

class OpenRc final : public ServiceManager {
 public:
  std::string_view name() const override { return "OpenRC"; }
  bool runs_agent() const override { return is_agent_service(kScript); }
  bool is_installed() const override { return cmdutil::path_exists(kScript); }
  std::string log_command() const override { return "tail -n 20 /var/log/skiff.log"; }
  void remove_log() override { ::unlink("/var/log/skiff.log"); }
  Result<void> install(const ServiceSpec& spec) override {
    // supervise-daemon does not run start_pre() after a crash.
    const std::string command =
        spec.hook.empty() ? spec.command : spec.hook + " start skiff " + spec.command;
    const std::string after_stop =
        spec.hook.empty() ? "" : "\nstop_post() {\n  " + spec.hook + " stop skiff || :\n}\n";
    const std::size_t space = command.find(' ');
    const std::string script = R"(#!/sbin/openrc-run
description="skiff: Kubernetes in a single binary"
supervisor=supervise-daemon
command=")" + command.substr(0, space) +
                               "\"\ncommand_args=\"" + command.substr(space + 1) + R"("
respawn_delay=1
respawn_max=0
# Time for pods to stop when the host shuts down.
retry="TERM/90/KILL/5"
rc_ulimit="-n 1048576"
# Pods belong to their shims and outlive the server.
rc_cgroup_cleanup="no"
output_log=/var/log/skiff.log
error_log=/var/log/skiff.log
environment_file=)" + kEnvironmentFile +
                               R"(
if [ -f "$environment_file" ]; then set -a; . "$environment_file"; set +a; fi

depend() {
  need localmount net
  after firewall
}
)" + after_stop;
    SKIFF_CHECK(write(kScript, script, 0755));
    SKIFF_CHECK(run("rc-update add skiff default"));
    return flush_file_system(kScript);
  }
  Result<void> restart() override { return run("rc-service skiff restart"); }
  Result<void> stop() override { return run("rc-service --ifstarted skiff stop"); }
  std::string start_command() const override { return "rc-service skiff start"; }
  bool active() const override { return try_run("rc-service skiff status"); }
  Result<void> remove() override {
    std::error_code ec;
    if (!cmdutil::path_exists(kScript)) return {};
    try_run("rc-service skiff stop");  // it may not run
    SKIFF_CHECK(run("rc-update del skiff default"));
    fs::remove(kScript, ec);
    return {};
  }

 private:
  static constexpr const char* kScript = "/etc/init.d/skiff";
};

constexpr Duration kServiceTimeout = 60s;
constexpr Duration kNodeTimeout = 30s;

// Prints the end of the log, and returns the error for `symptom`.
Error failure_with_log(const ServiceManager& service, Code code, const Error& symptom) {
  const auto pid = sys::spawn_program({"/bin/sh", "-c", service.log_command() + " >&2"});
  if (pid) sys::wait_for_child(*pid);
  return {code, fmt::format("the service failed to become ready: {} (log: {})", symptom.message,
                            service.log_command())};
}

// An agent that has not joined yet may wait for its server for any time, so it only has to run,
// unless `must_join`.
Task<Result<void>> check_service(Env env, const ServiceManager* service,
                                 const daemon::NodeOptions* options, bool must_join) {
  if (!service->active() || daemon::has_failed_start(options->data_dir))
    co_return unavailable("it has exited");
  if (must_join && (!has_joined(options->data_dir) || is_upgrade_pending(options->data_dir)))
    co_return unavailable("the agent has not completed its start");
  if (options->agent) co_return Result<void>();
  co_return co_await probe_api(env, options->kubeconfig(), "/readyz");
}

Task<Result<void>> check_kubelet_listens(Env env, const daemon::NodeOptions* options) {
  const asio::ip::tcp::endpoint kubelet(
      asio::ip::make_address(options->binds_one_address() ? options->bind_address.to_string()
                                                          : "127.0.0.1"),
      options->kubelet_port);
  asio::ip::tcp::socket socket(env.executor);
  const auto [error] = co_await socket.async_connect(kubelet, asio::as_tuple(asio::use_awaitable));
  if (error) co_return unavailable("its kubelet does not listen: " + error.message());
  co_return Result<void>();
}

Task<Result<void>> check_node_ready(Env env, const ServiceManager* service,
                                    const daemon::NodeOptions* options) {
  SKIFF_CO_CHECK(co_await check_kubelet_listens(env, options));
  cmdutil::ClusterSelector cluster{.data_dir = options->data_dir};
  if (service->is_hardened()) cluster = {.kubeconfig = cmdutil::kHardenedKubeconfig};
  SKIFF_CO_TRY(const auto client, co_await cmdutil::make_member_client(env, cluster));
  const client::Resource<api::corev1::Node> nodes(*client);
  const api::NamespacedName key{"", daemon::NodeRecord::read(options->data_dir).node_name};
  SKIFF_CO_TRY(const auto node, co_await nodes.get(key));
  SKIFF_CO_CHECK(cmdutil::check_ready_condition(*node));
  // An agent's credentials do not give access to its kubelet.
  if (options->agent && !service->is_hardened()) co_return Result<void>();
  co_return co_await cmdutil::check_kubelet_answers(client.get(), key.name);
}

Task<void> poll_node(Env env, const ServiceManager* service, const daemon::NodeOptions* options,
                     Result<void>* latest) {
  for (;;) {
    const Result<void> ready = co_await check_node_ready(env, service, options);
    co_await yield();  // a cancelled request must not replace the cause
    *latest = ready;
    if (ready) co_return;
    co_await env.clock->sleep_for(200ms);
  }
}

Task<Result<std::shared_ptr<client::HttpClient>>> make_own_client(Env env,
                                                                  const std::string& kubeconfig) {
  return cmdutil::make_client(
      env, {.context = cmdutil::own_context(kubeconfig), .kubeconfig = kubeconfig});
}

}  // namespace

Result<std::unique_ptr<ServiceManager>> ServiceManager::find() {
  if (cmdutil::path_exists("/run/systemd/system"))
    return std::make_unique<Systemd>(Systemd::State::running);
  if (cmdutil::path_exists("/run/openrc")) return std::make_unique<OpenRc>();
  return unavailable(
      "neither systemd nor OpenRC was found; configure your init system to run `skiff server`");
}

Result<std::unique_ptr<ServiceManager>> ServiceManager::find_installed() {
  if (cmdutil::path_exists("/lib/systemd/systemd"))
    return std::make_unique<Systemd>(Systemd::State::installed);
  if (cmdutil::path_exists("/sbin/openrc-run")) return std::make_unique<OpenRc>();
  return unavailable("neither systemd nor OpenRC is installed; install one of them first");
}

Result<void> flush_file_system(const char* path) {
  const UniqueFd file(::open(path, O_RDONLY | O_CLOEXEC));
  if (file && ::syncfs(file.get()) == 0) return {};
  return errno_error(errno, std::string("failed to flush the file system of ") + path);
}

bool has_held_node(const std::string& data_dir) {
  return cmdutil::path_exists(data_dir + "/node.json") || cmdutil::path_exists(data_dir + "/pki");
}

bool has_joined(const std::string& data_dir) {
  return cmdutil::path_exists(data_dir + "/agent.json");
}

Task<Result<void>> check_can_restart(Env env, const ServiceManager* service,
                                     daemon::NodeOptions options) {
  if (options.agent && !service->is_hardened()) co_return Result<void>();
  // A first start creates what is missing. With etcd, no datastore is recorded.
  const bool has_started = !daemon::NodeRecord::read(options.data_dir).datastore.empty() ||
                           cmdutil::path_exists(options.data_dir + "/pki/cluster-id");
  if (has_started && !options.agent) {
    SKIFF_CO_CHECK(annotate(membership::check_key_files(options.data_dir),
                            "the server would not start again"));
  }
  // Only the server can tell a wrong root key, or may read a hardened control plane's files. One
  // that does not answer may be what the installation is meant to repair.
  const auto client = co_await make_own_client(
      env, options.agent ? cmdutil::kHardenedKubeconfig : options.kubeconfig());
  if (!client) co_return Result<void>();
  const auto status = co_await race_for(
      cmdutil::get_record<cmdutil::ClusterStatus>(client->get(), "/skiff/v1/status?local=true"),
      env.clock->sleep_for(5s));
  if (!status || !*status || (*status)->key_troubles.empty()) co_return Result<void>();
  co_return invalid(
      fmt::format("{}; restore the file, or stop the server first if you changed it on purpose",
                  (*status)->key_troubles.front()));
}

Task<Result<void>> probe_api(Env env, std::string kubeconfig, const char* path) {
  SKIFF_CO_TRY(const auto client, co_await make_own_client(env, kubeconfig));
  SKIFF_CO_TRY(const auto response, co_await client->request({.url = path, .timeout = 5s}));
  if (response.status == 200) co_return Result<void>();
  auto lines = split_nonempty<std::string>(response.body, "\n");
  std::erase_if(lines, [](const std::string& line) { return line.starts_with("[+]"); });
  co_return unavailable(join(lines, ", "));
}

Task<Result<void>> restart_control_plane(Env env, ServiceManager* service) {
  Result<void> ready = service->restart_control_plane();
  if (!ready) co_return failure_with_log(*service, Code::unavailable, ready.error());
  for (const TimePoint end = env.clock->now() + kServiceTimeout; env.clock->now() < end;) {
    co_await env.clock->sleep_for(100ms);
    ready = co_await probe_api(env, cmdutil::kHardenedKubeconfig, "/readyz");
    if (ready) co_return ready;
  }
  co_return failure_with_log(*service, Code::timeout, ready.error());
}

Task<Result<void>> restart_node(Env env, ServiceManager* service, daemon::NodeOptions options,
                                Attempts attempts) {
  const std::string& data_dir = options.data_dir;
  const bool must_join = options.agent && (service->is_hardened() || has_joined(data_dir));
  daemon::report_start(data_dir, {});  // forgets an earlier failure
  Result<void> ready = service->restart();
  if (!ready) co_return failure_with_log(*service, Code::unavailable, ready.error());
  bool failed = false;
  std::string cause;  // kept, because the next attempt removes the record
  for (const TimePoint end = env.clock->now() + kServiceTimeout;
       !failed && env.clock->now() < end;) {
    co_await env.clock->sleep_for(options.agent ? 2s : 100ms);
    ready = co_await check_service(env, service, &options, must_join);
    if (ready) co_return ready;
    failed = attempts == Attempts::one && daemon::has_failed_start(data_dir);
    const std::string now = daemon::last_start_error(data_dir);
    if (now.empty() || now == std::exchange(cause, now) || failed) continue;
    print_err("skiff install: {}; still waiting\n", now);
  }
  const Code code = failed ? Code::unavailable : Code::timeout;
  if (cause.empty()) co_return failure_with_log(*service, code, ready.error());
  co_return Error{code, fmt::format("{} (log: {})", cause, service->log_command())};
}

Task<void> wait_for_node(Env env, const ServiceManager* service, daemon::NodeOptions options) {
  Result<void> ready = unavailable("the API server does not answer");
  co_await race(poll_node(env, service, &options, &ready), env.clock->sleep_for(kNodeTimeout));
  if (ready) co_return;
  print_out("\nThe node is not ready yet: {}\n", ready.error().message);
}

}  // namespace skiff::install
