#include "skiff/program/cmdutil/cluster_selector.hpp"

#include <fcntl.h>
#include <sys/file.h>
#include <unistd.h>

#include <filesystem>

#include "skiff/api/editors/clientcmd.hpp"
#include "skiff/lib/base/text.hpp"
#include "skiff/lib/base/unique_fd.hpp"
#include "skiff/program/cmdutil/local_user.hpp"
#include "skiff/program/cmdutil/own_context.hpp"
#include "skiff/program/cmdutil/paths.hpp"
#include "skiff/program/cmdutil/quoting.hpp"
#include "skiff/program/cmdutil/untrusted_kubeconfig.hpp"

namespace skiff::cmdutil {
namespace {

namespace fs = std::filesystem;
namespace clientcmdv1 = api::clientcmdv1;
using api::Value;
using client::KubeconfigFiles;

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

ClusterTarget target_of(const ManagedClusterPtr& cluster) {
  const std::string kubeconfig = cluster->data_dir() + "/kubeconfig";
  return {KubeconfigFiles::named(kubeconfig), own_context(kubeconfig), cluster->data_dir(), cluster,
          std::nullopt};
}

ClusterTarget target_of_data_dir(const std::string& data_dir) {
  for (const ManagedClusterPtr& cluster : cluster_manager().all()) {
    std::error_code ec;
    if (fs::equivalent(cluster->data_dir(), data_dir, ec)) return target_of(cluster);
  }
  const std::string kubeconfig = data_dir + "/kubeconfig";
  return {KubeconfigFiles::named(kubeconfig), own_context(kubeconfig), data_dir, nullptr,
          std::nullopt};
}

ClusterTarget target_of_own_node() {
  ClusterTarget target = target_of_data_dir(node_data_dir());
  // The node of a hardened installation is an agent, whose kubeconfig is not an administrator's.
  // Users other than root may be allowed to read the administrator's, and have no node of their
  // own.
  const bool is_other_node =
      target.data_dir != installed_data_dir() && is_node_data_dir(target.data_dir);
  const bool is_own_server = ::access((target.data_dir + "/kubeconfig").c_str(), R_OK) == 0 &&
                             ::access((target.data_dir + "/agent.json").c_str(), F_OK) != 0;
  if (!is_other_node && !is_own_server && ::access(kHardenedKubeconfig, R_OK) == 0) {
    target.kubeconfig = KubeconfigFiles::named(kHardenedKubeconfig);
    target.context = own_context(kHardenedKubeconfig);
  }
  return target;
}

// An empty `context` is the current one.
Result<ClusterTarget> target_of_context(const KubeconfigFiles& files, const std::string& context) {
  SKIFF_TRY(const auto loaded, client::Kubeconfig::load(files));
  Value config = loaded.merged();
  if (!context.empty() && !has_context(config, context)) {
    return Error{Code::not_found,
                 "there is no context \"" + context + "\" in " + join(files.paths, ":")};
  }
  if (!context.empty()) api::edit<clientcmdv1::Config>(config).set_current_context(context);
  ClusterTarget target;
  target.kubeconfig = files;
  target.context = clientcmdv1::Config(config).current_context();
  target.managed = cluster_manager().current(config);
  const fs::path file = loaded.file_of_context(target.context);
  if (target.managed) {
    target.data_dir = target.managed->data_dir();
  } else if (file.filename() == "kubeconfig" &&
             clientcmdv1::Config(config).clusters().size() == 1 &&
             is_node_data_dir(fs::absolute(file).parent_path())) {
    target.data_dir = fs::absolute(file).parent_path();
  }
  for (const RootCluster& cluster : cluster_manager().of_root(config)) {
    if (cluster.context == target.context) target.root_cluster = cluster;
  }
  return target;
}

Result<ClusterTarget> target_named(const std::string& name) {
  SKIFF_TRY(const auto found, cluster_manager().find(name));
  if (const auto* cluster = std::get_if<ManagedClusterPtr>(&found)) return target_of(*cluster);
  return target_of_context(user_kubeconfig_files(), std::get<RootCluster>(found).context);
}

bool has_kubeconfig_variable() { return !getenv_or_empty("KUBECONFIG").empty(); }

bool is_readable(const KubeconfigFiles& files) {
  return ::access(files.paths.front().c_str(), R_OK) == 0;
}

// What takes the place of `users`, the target of the user's kubeconfig, if that does not decide.
Result<ClusterTarget> fallback_target(ClusterTarget users) {
  if (has_kubeconfig_variable()) return users;
  // Under sudo, root may have a kubeconfig too.
  for (const KubeconfigFiles& files :
       {target_of_own_node().kubeconfig, KubeconfigFiles::listed("", getenv_or_empty("HOME"))}) {
    if (is_readable(files)) return target_of_context(files, "");
  }
  return users;
}

// Rules 2 and 4.
Result<ClusterTarget> current_target() {
  SKIFF_TRY(ClusterTarget target, target_of_context(user_kubeconfig_files(), ""));
  if (!target.context.empty()) return target;
  if (const auto all = cluster_manager().all(); all.size() == 1) return target_of(all.front());
  return fallback_target(std::move(target));
}

}  // namespace

Result<client::ClusterAccess> ClusterTarget::access() const {
  SKIFF_TRY(const auto config, client::Kubeconfig::load(kubeconfig));
  if (const std::string own = data_dir + "/kubeconfig";
      managed && kubeconfig.paths == std::vector{own})
    SKIFF_CHECK(check_untrusted_kubeconfig(config.merged(), own));
  return config.access(context);
}

void ClusterSelector::add_local_flags(Flags& flags) {
  flags.add("cluster", &cluster, "NAME", "local cluster to use");
  flags.add("context", &context, "NAME", "kubeconfig context of the cluster");
  flags.add("kubeconfig", &kubeconfig, "FILE",
            "kubeconfig file (default: $KUBECONFIG, then ~/.kube/config)");
}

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
  SKIFF_CHECK(cluster_manager().check_name(name));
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
    return target_of_context(user_kubeconfig_files(kubeconfig), context);
  }
  const auto current = current_target();
  if (!is_node_data_dir(node_data_dir())) return current;
  if (!current || current->context.empty() || (!current->managed && !current->root_cluster)) {
    return target_of_own_node();
  }
  if (has_kubeconfig_variable() || !is_node_in_service(node_data_dir())) return current;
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

Result<ClusterTarget> ClusterSelector::select_for_kubectl() const {
  if (!(cluster + kubeconfig + data_dir).empty()) return select();
  if (!context.empty()) {
    Result<ClusterTarget> users = select();
    if (users || users.error().code != Code::not_found || has_kubeconfig_variable()) return users;
    // On a server, these are the contexts that `config get-contexts` lists.
    Result<ClusterTarget> nodes = target_of_context(target_of_own_node().kubeconfig, context);
    return nodes ? nodes : users;
  }
  Result<ClusterTarget> current = target_of_context(user_kubeconfig_files(), "");
  if (has_kubeconfig_variable()) return current;
  const bool is_managed = current && (current->managed || current->root_cluster);
  if (is_managed && !is_node_in_service(node_data_dir())) return current;
  if (ClusterTarget node = target_of_own_node(); is_readable(node.kubeconfig)) return node;
  if (!current || is_managed) return current;
  // Under sudo, the real kubectl would use root's remote cluster, and not the invoking user's.
  return current->context.empty() || sudo_user() ? fallback_target(*current) : current;
}

Result<ClusterTarget> ClusterSelector::select_without_node() const {
  const bool named = !(cluster + context + kubeconfig + data_dir).empty();
  return named ? select() : current_target();
}

std::string ClusterSelector::as_flags() const {
  std::string name = context;
  if (const auto target = select(); target && !cluster.empty()) {
    const auto config = user_kubeconfig();
    const auto added = target->managed ? target->managed->added_context() : std::nullopt;
    name = added.value_or(target->context);
    if (!config || !has_context(*config, name))
      return "--kubeconfig " + shell_word(target->kubeconfig.paths.front());
  }
  std::vector<std::string> flags;
  if (!kubeconfig.empty()) flags.push_back("--kubeconfig " + shell_word(kubeconfig));
  if (!name.empty()) flags.push_back("--context " + shell_word(name));
  return join(flags, " ");
}

}  // namespace skiff::cmdutil
