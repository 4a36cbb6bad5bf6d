#include "skiff/features/localcluster/contexts.hpp"

#include <fmt/format.h>
#include <unistd.h>

#include <filesystem>

#include "skiff/api/editors/clientcmd.hpp"
#include "skiff/lib/pki/keys.hpp"
#include "skiff/program/cmdutil/kubeconfig_file.hpp"
#include "skiff/program/cmdutil/local_user.hpp"

namespace skiff::localcluster {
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

// The context in `config` that replaces a removed one: that of the local cluster that was used
// last, preferably a running one, or "". kubectl never turns to any other cluster unasked.
std::string next_context(const AddedContext& removed, Value config) {
  std::tuple<bool, fs::file_time_type, std::string> best{false, fs::file_time_type::min(), ""};
  for (const LocalCluster& cluster : LocalCluster::all()) {
    const auto settings = cluster.settings();
    const auto own = cluster.read_kubeconfig();
    if (!settings || !own) continue;
    std::error_code ec;
    const auto used = fs::last_write_time(cluster.file("cluster.yaml"), ec);
    for (const AddedContext& added : settings->contexts) {
      if (added.kubeconfig != removed.kubeconfig || added.name == removed.name) continue;
      api::edit<clientcmdv1::Config>(config).set_current_context(added.name);
      if (!cmdutil::is_current_cluster(config, *own))
        continue;  // the name now means another cluster
      best = std::max(best, std::tuple(cluster.supervisor() != 0, used, added.name));
    }
  }
  return std::get<std::string>(best);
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

constexpr const char* kEntryLists[] = {"clusters", "users", "contexts"};

Error context_in_use(const std::string& name) {
  return {Code::already_exists,
          fmt::format("the kubeconfig has entries named {0} for another cluster; choose another "
                      "name or --kubeconfig, or if that cluster is gone, run kubectl config "
                      "delete-context {0}, and the same with delete-cluster and delete-user",
                      name)};
}

// Removes the entries called `name` if they have the cluster's CA, but add_context() cannot update
// them, as after a change of its address. Fails if they are another cluster's.
Result<void> free_context_name(Value& config, const Value& server_config, const std::string& name) {
  if (Value tried = config; cmdutil::add_context(tried, server_config, name) == name) return {};
  const std::string ca =
      clientcmdv1::Config(server_config).clusters()[0].cluster().certificate_authority_data();
  const auto is_own = [&](auto entry) {
    return entry.name() == name && entry.cluster().certificate_authority_data() == ca;
  };
  if (std::ranges::none_of(clientcmdv1::Config(config).clusters(), is_own))
    return context_in_use(name);
  for (const char* list : kEntryLists) {
    std::erase_if(config.member(list).mutable_items(),
                  [&](const Value& entry) { return entry["name"].as_string() == name; });
  }
  return {};
}

}  // namespace

Result<void> merge_kubeconfig(const LocalCluster& cluster, LocalClusterSettings& settings,
                              const std::string& file) {
  const std::string path = fs::absolute(cmdutil::user_kubeconfig_files(file).file_to_change());
  Value others;
  const std::string& fixed_name = settings.conventions.context;
  if (file.empty() && fixed_name.empty()) {
    SKIFF_TRY(others, cmdutil::user_kubeconfig());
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
      cmdutil::remove_context(config, old, added.name, "", others);
      if (others.is_object()) cmdutil::remove_context(others, old, added.name, "");
    }
    added.ca_digest = pki::sha256_hex(
        clientcmdv1::Config(server_config).clusters()[0].cluster().certificate_authority_data());
    if (!fixed_name.empty()) recorded = free_context_name(config, server_config, fixed_name);
    if (!recorded) return false;
    added.name = cmdutil::add_context(config, server_config, added.name, others);
    api::edit<clientcmdv1::Config>(config).set_current_context(added.name);
    // First, so that a killed command leaves no context that `skiff down` does not know.
    settings.contexts.push_back(added);
    recorded = cluster.save(settings);
    return recorded.has_value();
  };
  const std::string directory = fs::path(path).parent_path();
  const bool had_directory = ::access(directory.c_str(), F_OK) == 0;
  SKIFF_CHECK(cmdutil::change_kubeconfig(path, add));
  SKIFF_CHECK(recorded);
  if (const auto user = cmdutil::sudo_user(); user && added.created_kubeconfig) {
    const bool chowned = ::chown(path.c_str(), user->uid, user->gid) == 0 &&
                         (had_directory || ::chown(directory.c_str(), user->uid, user->gid) == 0);
    if (!chowned)
      return errno_error(errno, "failed to change the owner of " + path + " to the invoking user");
  }
  return {};
}

Result<void> unmerge_kubeconfig(const AddedContext& added, const Value& server_config) {
  if (::access(added.kubeconfig.c_str(), F_OK) != 0) return {};
  bool removed = false;
  SKIFF_CHECK(cmdutil::change_kubeconfig(added.kubeconfig, [&](Value& config) {
    const bool was_current = clientcmdv1::Config(config).current_context() == added.name;
    const bool changed =
        cmdutil::remove_context(config, with_recorded_ca(server_config, config, added), added.name,
                                next_context(added, config));
    if (was_current && clientcmdv1::Config(config).current_context().empty())
      select_no_context(config, added.kubeconfig);
    const clientcmdv1::Config rest(config);
    const bool empty = rest.contexts().empty() && rest.clusters().empty() && rest.users().empty() &&
                       rest.current_context() != kNoContext;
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

Result<void> check_context_is_free(const LocalClusterSettings& settings, const std::string& file) {
  const std::string& name = settings.conventions.context;
  const Result<Value> config = cmdutil::user_kubeconfig(file);
  if (name.empty() || !config) return {};  // merge_kubeconfig() reports a file that is unreadable
  for (const char* list : kEntryLists) {
    for (const Value& entry : (*config)[list].items()) {
      if (entry["name"].as_string() == name) return context_in_use(name);
    }
  }
  return {};
}

void select_no_context(Value& config, const std::string& path) {
  bool is_listed = false;
  bool other_chooses = false;
  for (const std::string& file : cmdutil::user_kubeconfig_files().paths) {
    if (std::error_code ec; fs::equivalent(file, path, ec)) {
      is_listed = true;
    } else if (const Result<Value> other = client::read_kubeconfig_file(file)) {
      other_chooses |= !clientcmdv1::Config(*other).current_context().empty();
    }
  }
  api::edit<clientcmdv1::Config>(config).set_current_context(is_listed && other_chooses ? kNoContext
                                                                                        : "");
}

std::vector<cmdutil::RootCluster> root_clusters(const Value& kubeconfig) {
  std::vector<cmdutil::RootCluster> out;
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

}  // namespace skiff::localcluster
