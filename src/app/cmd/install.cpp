// `skiff install` and `skiff uninstall`: manage skiff as a system service.
#include <unistd.h>

#include <cstdio>
#include <filesystem>
#include <fstream>

#include "cmd/commands.hpp"
#include "cmd/connection.hpp"
#include "diagnostics/check_firewall.hpp"
#include "node/cleanup.hpp"
#include "options/config_files.hpp"
#include "options/options.hpp"
#include "options/yaml_file.hpp"
#include "process/process.hpp"
#include "process/proxy_environment.hpp"
#include "process/service_manager.hpp"
#include "skiff/base/atomic_file.hpp"
#include "skiff/base/files.hpp"
#include "skiff/kubectl/flags.hpp"
#include "skiff/linux/file_tree.hpp"

namespace skiff::app {
namespace {

namespace fs = std::filesystem;
using api::Value;

constexpr const char* kProgram = "/usr/local/bin/skiff";
constexpr const char* kPrevious = "/usr/local/bin/skiff.previous";
constexpr const char* kConfig = "/etc/skiff.yaml";
constexpr Duration kTimeout = 60s;

Error failed(const std::string& what, const std::error_code& reason) {
  return {Code::unavailable, "failed to " + what + ": " + reason.message()};
}

// "--https-port 7443 --cluster-init" as the file has it.
Value as_settings(const std::vector<std::string>& flags) {
  Value out = Value::object();
  for (std::size_t i = 0; i < flags.size(); ++i) {
    const std::string word =
        flags[i].substr(std::min(flags[i].find_first_not_of('-'), flags[i].size()));
    const std::size_t equals = word.find('=');
    const std::string key = word == "d" ? "data-dir" : word.substr(0, equals);
    Value value = true;
    if (equals != std::string::npos) {
      value = word.substr(equals + 1);
    } else if (i + 1 < flags.size() && !flags[i + 1].starts_with('-')) {
      value = flags[++i];
    }
    // A repeated flag is a list.
    if (out[key].is_string()) value = out[key].as_string() + "," + value.as_string();
    out.set(key, std::move(value));
  }
  return out;
}

// The service does not inherit this command's environment, so its settings are saved like flags.
Result<std::vector<std::string>> with_environment(std::vector<std::string> flags, bool agent) {
  const Value given = as_settings(flags);
  for (const auto& [name, value] : settings_in_environment(environment_variables(), agent)) {
    if (!given.has(name)) flags.push_back("--" + name + "=" + value);
  }
  const Value saved = as_settings(flags);
  if (saved.has("config")) {
    return bad_request(std::string("the service reads ") + kConfig +
                       "; instead of --config, put the file in " + kConfig + ".d");
  }
  SKIFF_TRY(const Value effective, apply_drop_ins(kConfig, saved));
  for (const auto& [name, value] : saved.members()) {
    if (effective[name] == value || effective[name].is_array()) continue;
    std::fprintf(stderr, "skiff install: warning: a file in %s.d overrides --%s\n", kConfig,
                 std::string(name).c_str());
  }
  return flags;
}

// Keeps the settings of a previous installation unless `flags` overrides them.
Result<void> write_config(const std::vector<std::string>& flags) {
  std::error_code ec;
  const bool there = fs::exists(kConfig, ec);
  if (there && flags.empty()) return {};
  Value settings = Value::object();
  if (there) {
    SKIFF_TRY(settings, read_yaml_file(kConfig));
  }
  const Value reported = as_settings(flags);
  for (const api::Member& m : reported.members()) settings.set(m.name, m.value);
  std::string text =
      "# Keys are the flags of `skiff server` (or `skiff agent`) without the leading dashes.\n";
  if (!settings.empty()) text += api::to_yaml(settings);
  // Private, because it may contain tokens. A symlink that the administrator made is kept.
  const fs::path target = fs::canonical(kConfig, ec);
  return files::write_private(ec ? kConfig : target.string(), text);
}

// Installs this binary and keeps the previous one. Returns true for an upgrade.
Result<bool> install_binary() {
  std::error_code ec;
  const fs::path own = fs::read_symlink("/proc/self/exe", ec);
  if (own == kProgram) return false;
  const bool upgrade = fs::exists(kProgram, ec);
  fs::create_directories(fs::path(kProgram).parent_path(), ec);
  files::AtomicFile program(kProgram, ".new");
  SKIFF_CHECK(program.open(0755));
  fs::copy_file(own, program.temporary_path(), fs::copy_options::overwrite_existing, ec);
  if (ec) return failed("copy the skiff binary to " + program.temporary_path(), ec);
  SKIFF_CHECK(program.sync());
  if (upgrade) {
    // A link instead of a rename, so that a power failure never leaves the service without a
    // binary.
    fs::remove(kPrevious, ec);
    fs::create_hard_link(kProgram, kPrevious, ec);
    if (ec) return failed("keep the previous binary as " + std::string(kPrevious), ec);
  }
  SKIFF_CHECK(program.commit());
  return upgrade;
}

Task<bool> wait_ready(Env env, const ServiceManager* service, ServerOptions options) {
  const TimePoint end = env.clock->now() + kTimeout;
  while (env.clock->now() < end) {
    co_await env.clock->sleep_for(options.agent ? 2s : 100ms);
    if (!service->active()) continue;
    if (options.agent) co_return true;
    const auto client = co_await connect_server(env, options.data_dir);
    if (!client) continue;
    http::ClientRequest request;
    request.url = "/readyz";
    request.timeout = 5s;
    const auto response = co_await (*client)->request(std::move(request));
    if (response && response->status == 200) co_return true;
  }
  co_return false;
}

// A newer version may change how the state is written, and the one before could not read that. So
// the state from before an upgrade is kept until the new version is ready.
class StateBackup {
 public:
  explicit StateBackup(const fs::path& data_dir)
      : from_(data_dir), copy_(data_dir / "before-upgrade") {}
  ~StateBackup() {
    std::error_code ec;
    fs::remove_all(copy_, ec);
  }
  StateBackup(const StateBackup&) = delete;
  StateBackup& operator=(const StateBackup&) = delete;

  // While no server runs.
  Result<void> take() {
    std::error_code ec;
    fs::remove_all(copy_, ec);
    fs::create_directory(copy_, ec);
    for (const char* name : kFiles) {
      if (fs::exists(from_ / name, ec)) SKIFF_CHECK(copy(from_ / name, copy_ / name));
    }
    return {};
  }
  // The new version's auxiliary files go first: they must never be applied to the old database.
  Result<void> roll_back() {
    std::error_code ec;
    for (const char* name : {"state.db-mark", "state.db-wal"}) fs::remove(from_ / name, ec);
    for (const char* name : kFiles) {
      if (fs::exists(copy_ / name, ec))
        SKIFF_CHECK(files::rename_durably(copy_ / name, from_ / name));
    }
    return {};
  }

 private:
  static constexpr const char* kFiles[] = {"state.db", "state.db-wal", "state.db-mark"};

  static Result<void> copy(const fs::path& from, const fs::path& to) {
    files::AtomicFile file(to);
    SKIFF_CHECK(file.open());
    std::error_code ec;
    fs::copy_file(from, file.temporary_path(), fs::copy_options::overwrite_existing, ec);
    if (ec) return failed("copy " + from.string() + " to " + to.string(), ec);
    SKIFF_CHECK(file.sync());
    return file.commit();
  }
  fs::path from_;
  fs::path copy_;
};

struct Installation {
  bool agent = false;
  std::vector<std::string> flags;
};

Result<ServerOptions> parse_options(bool agent, const std::vector<std::string>& flags) {
  return agent ? parse_agent_options(flags) : parse_server_options(flags);
}

Task<Result<void>> install(Env env, Installation requested) {
  SKIFF_CO_TRY(const auto service, ServiceManager::find());
  SKIFF_CO_CHECK(write_config(requested.flags));
  SKIFF_CO_CHECK(save_proxy_environment(kEnvironmentFile));
  const std::vector<std::string> by_file{"--config", kConfig};
  SKIFF_CO_TRY(const ServerOptions options, parse_options(requested.agent, by_file));
  exempt_cluster_from_proxy(options);
  SKIFF_CO_TRY(const bool upgrade, install_binary());
  const std::string command = std::string(kProgram) + (requested.agent ? " agent" : " server");
  SKIFF_CO_CHECK(service->install(command + " --config " + kConfig));
  // A Raft member must keep the state it has acknowledged, so its data is never rolled back.
  std::error_code ec;
  const bool alone = !requested.agent && !fs::exists(options.data_dir + "/server.json", ec);
  StateBackup state(options.data_dir);
  if (upgrade && alone) {
    SKIFF_CO_CHECK(service->stop());
    if (const Result<void> taken = state.take(); !taken) {
      // On a full disk, for example. The service must not stay stopped.
      SKIFF_CO_CHECK(files::rename_durably(kPrevious, kProgram));
      SKIFF_CO_CHECK(service->restart());
      co_return annotate(taken.error(), "the upgrade was cancelled");
    }
  }
  const Result<void> started = service->restart();
  const bool ready = started && co_await wait_ready(env, service.get(), options);
  if (!ready && upgrade) {
    SKIFF_CO_CHECK(service->stop());
    if (alone) SKIFF_CO_CHECK(state.roll_back());
    SKIFF_CO_CHECK(files::rename_durably(kPrevious, kProgram));
    const Result<void> again = service->restart();
    const bool back = again && co_await wait_ready(env, service.get(), options);
    co_return Error{
        Code::unavailable,
        back ? "the new version failed to become ready; rolled back to the previous version"
             : "both the new and the previous version failed to become ready; see the log "
               "(journalctl -u skiff)"};
  }
  if (!ready) {
    co_return Error{Code::unavailable,
                    "the service failed to become ready; see the log (journalctl -u skiff)"};
  }
  std::printf("skiff is running under %s and starts at boot. Configuration: %s\n",
              std::string(service->name()).c_str(), kConfig);
  if (!requested.agent) {
    std::printf("\n  export KUBECONFIG=%s\n  kubectl get nodes\n", options.kubeconfig().c_str());
  }
  if (const sys::Finding firewall = check_firewall(options.data_dir); !firewall.ok) {
    std::printf("\nWarning: %s\n  %s\n", firewall.detail.c_str(), firewall.advice.c_str());
  }
  co_return Result<void>();
}

// An empty directory is left where a disk is mounted there.
Result<void> remove_data(const fs::path& data_dir) {
  std::error_code ec;
  for (fs::directory_iterator it(data_dir, ec), end; !ec && it != end; it.increment(ec)) {
    SKIFF_CHECK(sys::remove_tree(it->path()));
  }
  fs::remove(data_dir, ec);
  return {};
}

Task<Result<void>> uninstall(Env env, bool keep_data) {
  SKIFF_CO_TRY(const auto service, ServiceManager::find());
  SKIFF_CO_CHECK(service->remove());
  std::string data_dir = default_data_dir();
  if (const auto settings = read_config_files(kConfig); settings && settings->has("data-dir")) {
    data_dir = (*settings)["data-dir"].as_string();
  }
  if (!co_await wait_for_predecessor(env.clock, data_dir)) {
    co_return Error{Code::conflict, "a manually started skiff process is using " + data_dir +
                                        "; stop it and try again"};
  }
  SKIFF_CO_CHECK(co_await clean_up_node(env, data_dir));
  std::error_code ec;
  for (const char* file : {kProgram, kPrevious, kConfig, kEnvironmentFile}) fs::remove(file, ec);
  if (!keep_data) SKIFF_CO_CHECK(remove_data(data_dir));
  std::printf(keep_data ? "Uninstalled skiff; its data remains in %s.\n"
                        : "Uninstalled skiff and removed its data in %s.\n",
              data_dir.c_str());
  co_return Result<void>();
}

int fail_command(const char* command, const std::string& reason) {
  std::fprintf(stderr, "skiff %s: %s\n", command, reason.c_str());
  return 1;
}

}  // namespace

int install_main(std::vector<std::string> args) {
  Installation requested;
  bool help = false;
  kubectl::Flags flags;
  flags.add("agent", &requested.agent, "", "install an agent node instead of a server");
  flags.add("help", &help, "", "show this help", 'h');
  auto rest = flags.parse(args);
  if (!rest) return fail_command("install", rest.error().message);
  if (help) {
    std::printf(
        "usage: skiff install [-- SERVER FLAGS]\n"
        "       skiff install --agent -- --server URL --token TOKEN\n\n"
        "Installs and starts skiff as a system service. To upgrade, run it again with a newer "
        "binary:\n"
        "pods keep running, and the upgrade is rolled back if the new version does not become "
        "ready.\n\n%s",
        flags.help().c_str());
    return 0;
  }
  if (::geteuid() != 0) return fail_command("install", "must be run as root");
  auto settings = with_environment(*rest, requested.agent);
  if (!settings) return fail_command("install", settings.error().message);
  requested.flags = *settings;
  // Required settings may come from an earlier installation or a drop-in file.
  std::error_code ec;
  if (fs::exists(kConfig, ec) || fs::exists(kConfig + std::string(".d"), ec)) {
    settings->insert(settings->end(), {"--config", kConfig});
  }
  const auto options = parse_options(requested.agent, *settings);
  if (!options) return fail_command("install", options.error().message);
  return run_command("install", [requested](Env env) { return install(env, requested); });
}

int uninstall_main(std::vector<std::string> args) {
  bool keep_data = false;
  bool help = false;
  kubectl::Flags flags;
  flags.add("keep-data", &keep_data, "", "keep the cluster's state and volumes");
  flags.add("help", &help, "", "show this help", 'h');
  const auto rest = flags.parse(args);
  if (!rest || !rest->empty()) {
    return fail_command("uninstall", rest ? "takes no arguments" : rest.error().message);
  }
  if (help) {
    std::printf(
        "usage: skiff uninstall\n\n"
        "Stops the service and all pods, and removes skiff and its data from this machine.\n\n%s",
        flags.help().c_str());
    return 0;
  }
  if (::geteuid() != 0) return fail_command("uninstall", "must be run as root");
  return run_command("uninstall", [keep_data](Env env) { return uninstall(env, keep_data); });
}

}  // namespace skiff::app
