#include "skiff/program/cmdutil/cluster_selector.hpp"

#include <fcntl.h>
#include <sys/file.h>
#include <unistd.h>

#include <filesystem>

#include "skiff/api/editors/clientcmd.hpp"
#include "skiff/lib/base/text.hpp"
#include "skiff/lib/base/unique_fd.hpp"
#include "skiff/program/cmdutil/kubeconfig_file.hpp"
#include "skiff/program/cmdutil/local_user.hpp"
#include "skiff/program/cmdutil/paths.hpp"
#include "skiff/program/cmdutil/quoting.hpp"

namespace skiff::cmdutil {
namespace {

namespace fs = std::filesystem;
namespace clientcmdv1 = api::clientcmdv1;
using api::Value;

bool is_node_data_dir(const std::string& data_dir) {
  std::error_code ec;
  return fs::exists(data_dir + "/state.db", ec) || fs::exists(data_dir + "/agent.json", ec) ||
         fs::exists(data_dir + "/pki/ca.crt", ec);
}

// A node holds a lock on its data directory (daemon::lock_data_dir()).
bool is_node_running(const std::string& data_dir) {
  const UniqueFd directory(::open(data_dir.c_str(), O_RDONLY | O_DIRECTORY | O_CLOEXEC));
  return directory && ::flock(directory.get(), LOCK_SH | LOCK_NB) != 0 && errno == EWOULDBLOCK;
}

// An installed node is expected to run again, and is stopped for commands such as a restore.
bool is_node_in_service(const std::string& data_dir) {
  return is_node_running(data_dir) || (::geteuid() == 0 && ::access(kInstalledConfig, F_OK) == 0);
}

// The data directory of this machine's server or agent.
std::string node_data_dir() {
  const std::string given = getenv_or_empty("SKIFF_DATA_DIR");
  if (!given.empty()) return normal_path(given);
  return ::geteuid() == 0 ? installed_data_dir() : default_data_dir();
}

bool has_context(const Value& config, const std::string& name) {
  return std::ranges::any_of(clientcmdv1::Config(config).contexts(),
                             [&](auto context) { return context.name() == name; });
}

ClusterTarget target_of(const LocalCluster& cluster) {
  return {cluster.kubeconfig(), "", cluster.file("node-1"), cluster, std::nullopt};
}

ClusterTarget target_of_data_dir(const std::string& data_dir) {
  for (const LocalCluster& cluster : LocalCluster::all()) {
    std::error_code ec;
    if (fs::equivalent(cluster.file("node-1"), data_dir, ec)) return target_of(cluster);
  }
  return {data_dir + "/kubeconfig", "", data_dir, std::nullopt, std::nullopt};
}

ClusterTarget target_of_own_node() {
  ClusterTarget target = target_of_data_dir(node_data_dir());
  // The node of a hardened installation is an agent, whose kubeconfig is not an administrator's.
  if (target.data_dir == installed_data_dir() && ::access(kHardenedKubeconfig, R_OK) == 0) {
    target.kubeconfig = kHardenedKubeconfig;
  }
  return target;
}

// `paths` is a list like $KUBECONFIG. An empty `context` is the current one.
Result<ClusterTarget> target_of_context(const std::string& paths, const std::string& context) {
  SKIFF_TRY(Value config, read_kubeconfigs(paths));
  if (!context.empty() && !has_context(config, context)) {
    return Error{Code::not_found, "there is no context \"" + context + "\" in " + paths};
  }
  if (!context.empty()) api::edit<clientcmdv1::Config>(config).set_current_context(context);
  ClusterTarget target;
  target.kubeconfig = paths;
  target.context = clientcmdv1::Config(config).current_context();
  for (const std::string& path : split_nonempty<std::string>(paths, ":")) {
    const auto file_config = read_kubeconfigs(path);
    if (!file_config || !has_context(*file_config, target.context)) continue;
    target.kubeconfig = path;
    break;
  }
  target.local = LocalCluster::current(config);
  const fs::path file = target.kubeconfig;
  if (target.local) {
    target.data_dir = target.local->file("node-1");
  } else if (file.filename() == "kubeconfig" &&
             clientcmdv1::Config(config).clusters().size() == 1 &&
             is_node_data_dir(fs::absolute(file).parent_path())) {
    target.data_dir = fs::absolute(file).parent_path();
  }
  for (const RootCluster& cluster : root_clusters(config)) {
    if (cluster.context == target.context) target.root_cluster = cluster;
  }
  return target;
}

Result<ClusterTarget> target_named(const std::string& name) {
  SKIFF_TRY(const LocalCluster cluster, LocalCluster::named(name));
  const auto config = cluster.exists() ? Result<Value>(Value()) : user_kubeconfig();
  for (const RootCluster& other : root_clusters(config ? *config : Value())) {
    if (other.name == name) return target_of_context(user_kubeconfig_paths(), other.context);
  }
  SKIFF_CHECK(cluster.settings());
  return target_of(cluster);
}

// Rules 2 and 4.
Result<ClusterTarget> current_target() {
  SKIFF_TRY(ClusterTarget target, target_of_context(user_kubeconfig_paths(), ""));
  if (!target.context.empty()) return target;
  if (const auto all = LocalCluster::all(); all.size() == 1) return target_of(all.front());
  // Under sudo, root may have a kubeconfig too.
  return target_of_context(find_kubeconfig(""), "");
}

}  // namespace

void ClusterSelector::add_flags(Flags& flags) {
  flags.add("cluster", &cluster, "NAME",
            "local cluster to use (default: this machine's server, or the current context)");
  flags.add("context", &context, "NAME", "kubeconfig context to use");
  flags.add("kubeconfig", &kubeconfig, "FILE",
            "kubeconfig file (default: $KUBECONFIG, then ~/.kube/config)");
  flags.add("data-dir", &data_dir, "DIR", "data directory of the server to use", 'd');
}

Result<void> ClusterSelector::set_name(const std::string& name) {
  if (!cluster.empty()) return bad_request("NAME cannot be combined with --cluster");
  SKIFF_CHECK(LocalCluster::named(name));
  cluster = name;
  return {};
}

Result<ClusterTarget> ClusterSelector::select() const {
  const bool by_context = !context.empty() || !kubeconfig.empty();
  if (int{by_context} + int{!cluster.empty()} + int{!data_dir.empty()} > 1) {
    return bad_request(
        "a cluster name, --data-dir, and --kubeconfig or --context are mutually exclusive");
  }
  if (!cluster.empty()) return target_named(cluster);
  if (!data_dir.empty()) return target_of_data_dir(data_dir);
  if (by_context) {
    return target_of_context(kubeconfig.empty() ? user_kubeconfig_paths() : kubeconfig, context);
  }
  const auto current = current_target();
  if (!is_node_data_dir(node_data_dir())) return current;
  if (!current || current->context.empty() || (!current->local && !current->root_cluster)) {
    return target_of_own_node();
  }
  if (!getenv_or_empty("KUBECONFIG").empty() || !is_node_in_service(node_data_dir()))
    return current;
  return bad_request("failed to choose a cluster: there is a node in " + node_data_dir() +
                     ", but the current context is a local cluster; use --data-dir " +
                     node_data_dir() + " or --context " + current->context);
}

Result<ClusterTarget> ClusterSelector::select_data_dir() const {
  SKIFF_TRY(ClusterTarget target, select());
  if (target.root_cluster) return target.root_cluster->needs_sudo();
  if (!target.data_dir.empty()) return target;
  if (context.empty() && kubeconfig.empty()) return target_of_data_dir(node_data_dir());
  return bad_request(
      "this command needs the server's data directory; run it on the server, without --kubeconfig "
      "or --context");
}

Result<LocalCluster> ClusterSelector::select_local() const {
  const bool named = !(cluster + context + kubeconfig + data_dir).empty();
  SKIFF_TRY(const ClusterTarget target, named ? select() : current_target());
  if (target.local) return *target.local;
  if (target.root_cluster) return target.root_cluster->needs_sudo();
  const std::vector<LocalCluster> all = LocalCluster::all();
  if (all.empty()) return Error{Code::not_found, "there is no cluster; skiff up creates one"};
  std::string message = "failed to choose a cluster: ";
  message += target.context.empty()
                 ? "there is no current context"
                 : "the context \"" + target.context + "\" is not a cluster of skiff up";
  message += "; name one of:";
  for (const LocalCluster& local : all) message += " " + local.name();
  return bad_request(message);
}

std::string ClusterSelector::as_flags() const {
  std::string name = context;
  if (const auto target = select(); target && !cluster.empty()) {
    const auto config = user_kubeconfig();
    const auto settings = target->local ? target->local->settings()
                                        : Result<LocalClusterSettings>(LocalClusterSettings());
    name =
        settings && !settings->contexts.empty() ? settings->contexts.back().name : target->context;
    if (!config || !has_context(*config, name))
      return "--kubeconfig " + shell_word(target->kubeconfig);
  }
  std::vector<std::string> flags;
  if (!kubeconfig.empty()) flags.push_back("--kubeconfig " + shell_word(kubeconfig));
  if (!name.empty()) flags.push_back("--context " + shell_word(name));
  return join(flags, " ");
}

Result<ClusterFlags> resolve_cluster(ClusterFlags given) {
  const bool named = !given.cluster.empty();
  const bool in_users_file = sudo_user() && given.kubeconfig.empty() && !given.context.empty();
  const auto target =
      named || in_users_file
          ? ClusterSelector{given.cluster, given.context, given.kubeconfig, ""}.select()
          : target_of_context(find_kubeconfig(given.kubeconfig), given.context);
  if (!target && named) return target.error();
  if (!target) return given;  // the caller reports a bad kubeconfig
  if (target->local) SKIFF_CHECK(target->local->require_running());
  if (!named && !(in_users_file && target->local)) return given;
  return ClusterFlags{"", target->kubeconfig, target->context};
}

void set_default_kubeconfig() {
  if (!getenv_or_empty("KUBECONFIG").empty()) return;
  const bool custom = node_data_dir() != default_data_dir();  // kubectl knows only the default
  if (!sudo_user() && !custom) return;
  const auto target = ClusterSelector().select();
  if (!target || !(target->local || (custom && target->data_dir == node_data_dir()))) return;
  ::setenv("KUBECONFIG", target->kubeconfig.c_str(), 1);
}

std::string find_kubeconfig(const std::string& given) {
  if (!given.empty()) return given;
  if (const std::string from_environment = getenv_or_empty("KUBECONFIG"); !from_environment.empty())
    return from_environment;
  const std::string home = getenv_or_empty("HOME").empty() ? "." : getenv_or_empty("HOME");
  if (::access(kHardenedKubeconfig, R_OK) == 0) return kHardenedKubeconfig;
  // The default data directory of `skiff server`.
  const std::string xdg = getenv_or_empty("XDG_DATA_HOME");
  const std::string data = xdg.empty() ? home + "/.local/share" : xdg;
  const std::string server = (::geteuid() == 0 ? std::string("/var/lib") : data) + "/skiff";
  std::string users = home + "/.kube/config";
  if (::access((server + "/kubeconfig").c_str(), R_OK) != 0) return users;
  // As for other commands, a current local cluster takes precedence over a server that has ended.
  const auto current = ClusterSelector{"", "", users, ""}.select();
  return current && current->local && !is_node_in_service(server) ? users : server + "/kubeconfig";
}

}  // namespace skiff::cmdutil
