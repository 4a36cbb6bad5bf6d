#include "skiff/program/cmdutil/user_kubeconfig.hpp"

#include <unistd.h>

#include <filesystem>

#include "skiff/api/editors/clientcmd.hpp"
#include "skiff/lib/base/print.hpp"
#include "skiff/lib/pki/keys.hpp"
#include "skiff/program/cmdutil/kubeconfig_file.hpp"
#include "skiff/program/cmdutil/local_user.hpp"

namespace skiff::cmdutil {
namespace {

namespace fs = std::filesystem;
namespace clientcmdv1 = api::clientcmdv1;
using api::Value;

constexpr const char* kRootExtension = "skiff.io/root-cluster";

void mark_as_root_cluster(Value& server_config, const std::string& name) {
  for (Value& entry : server_config.member("clusters").mutable_items()) {
    Value extension = Value::object({{"name", kRootExtension}});
    extension.member("extension").set("name", name);
    entry.member("cluster").member("extensions").push_back(std::move(extension));
  }
}

// Returns the context that was current in the file `path` before skiff added its own.
std::string context_before(const std::string& path, const Value& config) {
  const auto& current = clientcmdv1::Config(config).current_context();
  const std::optional<LocalCluster> cluster = LocalCluster::current(config);
  if (!cluster) return current;
  const auto settings = cluster->settings();
  if (!settings) return "";
  for (const AddedContext& added : settings->contexts) {
    if (added.kubeconfig == path && added.name == current) return added.previous_context;
  }
  return current;
}

// The context that replaces a removed one: that of the running local cluster that was used last,
// so that kubectl does not turn to a remote cluster unasked, else the one from before `skiff up`,
// else that of a stopped local cluster.
std::string next_context(const AddedContext& removed) {
  std::tuple<bool, fs::file_time_type, std::string> best{false, fs::file_time_type::min(), ""};
  for (const LocalCluster& cluster : LocalCluster::all()) {
    const auto settings = cluster.settings();
    if (!settings) continue;
    std::error_code ec;
    const auto used = fs::last_write_time(cluster.file("cluster.yaml"), ec);
    for (const AddedContext& added : settings->contexts) {
      if (added.kubeconfig != removed.kubeconfig || added.name == removed.name) continue;
      best = std::max(best, std::tuple(cluster.supervisor() != 0, used, added.name));
    }
  }
  const auto& [running, used, name] = best;
  return running || removed.previous_context.empty() ? name : removed.previous_context;
}

// `server_config` with the CA that it had when `added` was written to `config`. A restored snapshot
// of another cluster replaces the CA, and so does a reset with damaged keys.
Value with_recorded_ca(Value server_config, const Value& config, const AddedContext& added) {
  const clientcmdv1::Config entries(config);
  for (const auto entry : entries.clusters()) {
    const std::string ca = entry.cluster().certificate_authority_data();
    if (entry.name() != added.name || pki::sha256_hex(ca) != added.ca_digest) continue;
    for (Value& own : server_config.member("clusters").mutable_items())
      api::edit<clientcmdv1::Cluster>(own.member("cluster")).set_certificate_authority_data(ca);
  }
  return server_config;
}

// Removes the entries called `name`, unless add_context() can update them.
void free_context_name(Value& config, const Value& server_config, const std::string& name) {
  if (Value tried = config; add_context(tried, server_config, name) == name) return;
  print_err("warning: replacing the context {} of another cluster\n", name);
  for (const char* list : {"clusters", "users", "contexts"}) {
    std::erase_if(config.member(list).mutable_items(),
                  [&](const Value& entry) { return entry["name"].as_string() == name; });
  }
}

}  // namespace

client::KubeconfigFiles user_kubeconfig_files(const std::string& named) {
  if (!named.empty()) return client::KubeconfigFiles::named(named);
  return client::KubeconfigFiles::listed(getenv_or_empty("KUBECONFIG"), user_home());
}

Result<Value> user_kubeconfig(const std::string& named) {
  SKIFF_TRY(const auto config, client::Kubeconfig::load(user_kubeconfig_files(named)));
  return config.merged();
}

Result<void> merge_kubeconfig(const LocalCluster& cluster, LocalClusterSettings& settings,
                              const std::string& file) {
  const std::string path = fs::absolute(user_kubeconfig_files(file).file_to_change());
  Value others;
  const std::string& fixed_name = settings.conventions.context;
  if (file.empty() && fixed_name.empty()) {
    SKIFF_TRY(others, user_kubeconfig());
  }
  SKIFF_TRY(Value server_config, cluster.read_kubeconfig());
  if (::geteuid() == 0 && !in_container_image())
    mark_as_root_cluster(server_config, cluster.name());
  AddedContext added{path, fixed_name.empty() ? cluster.context() : fixed_name};
  const auto known = std::ranges::find(settings.contexts, path, &AddedContext::kubeconfig);
  if (known != settings.contexts.end()) {
    added = *known;
    settings.contexts.erase(known);
  }
  if (::access(path.c_str(), F_OK) != 0) added.created_kubeconfig = true;
  Result<void> recorded;
  const auto add = [&](Value& config) {
    if (const Value old = with_recorded_ca(server_config, config, added); old != server_config) {
      remove_context(config, old, added.name, added.previous_context, others);
      if (others.is_object()) remove_context(others, old, added.name, "");
    }
    added.ca_digest = pki::sha256_hex(
        clientcmdv1::Config(server_config).clusters()[0].cluster().certificate_authority_data());
    added.previous_context = context_before(path, config);
    if (!fixed_name.empty()) free_context_name(config, server_config, fixed_name);
    added.name = add_context(config, server_config, added.name, others);
    api::edit<clientcmdv1::Config>(config).set_current_context(added.name);
    // First, so that a killed command leaves no context that `skiff down` does not know.
    settings.contexts.push_back(added);
    recorded = cluster.save(settings);
    return recorded.has_value();
  };
  const std::string directory = fs::path(path).parent_path();
  const bool had_directory = ::access(directory.c_str(), F_OK) == 0;
  SKIFF_CHECK(change_kubeconfig(path, add));
  SKIFF_CHECK(recorded);
  if (const auto user = sudo_user(); user && added.created_kubeconfig) {
    const bool chowned = ::chown(path.c_str(), user->uid, user->gid) == 0 &&
                         (had_directory || ::chown(directory.c_str(), user->uid, user->gid) == 0);
    if (!chowned)
      return errno_error(errno, "failed to change the owner of " + path + " to the invoking user");
  }
  return {};
}

Result<void> unmerge_kubeconfig(const AddedContext& added, const Value& server_config) {
  if (::access(added.kubeconfig.c_str(), F_OK) != 0) return {};
  const auto others = user_kubeconfig();
  bool removed = false;
  SKIFF_CHECK(change_kubeconfig(added.kubeconfig, [&](Value& config) {
    const bool changed =
        remove_context(config, with_recorded_ca(server_config, config, added), added.name,
                       next_context(added), others ? *others : Value());
    const clientcmdv1::Config rest(config);
    const bool empty = rest.contexts().empty() && rest.clusters().empty() && rest.users().empty();
    // While the file is locked, or a context that was just added would go with it.
    removed = empty && added.created_kubeconfig && ::unlink(added.kubeconfig.c_str()) == 0;
    return changed && !removed;
  }));
  if (!removed) return {};
  // Any other directory is the user's own, even when it is empty.
  const fs::path directory = fs::path(added.kubeconfig).parent_path();
  if (directory.filename() == ".kube") ::rmdir(directory.c_str());
  return {};
}

Error RootCluster::needs_sudo() const {
  return {Code::forbidden, "the cluster \"" + name + "\" of context \"" + context +
                               "\" belongs to root; run this command with sudo"};
}

std::vector<RootCluster> root_clusters(const Value& kubeconfig) {
  std::vector<RootCluster> out;
  if (::geteuid() == 0) return out;
  const clientcmdv1::Config config(kubeconfig);
  for (const auto context : config.contexts()) {
    for (const auto cluster : config.clusters()) {
      if (cluster.name() != context.context().cluster()) continue;
      for (const Value& extension : cluster.cluster().json()["extensions"].items()) {
        if (extension["name"].as_string() != kRootExtension) continue;
        out.push_back({extension["extension"]["name"].as_string(), context.name(),
                       cluster.cluster().server()});
      }
    }
  }
  return out;
}

}  // namespace skiff::cmdutil
