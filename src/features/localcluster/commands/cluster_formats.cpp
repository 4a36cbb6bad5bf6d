#include "commands/cluster_formats.hpp"

#include "nodes/node_config.hpp"
#include "nodes/node_readiness.hpp"
#include "skiff/features/localcluster/default_save.hpp"
#include "skiff/lib/base/print.hpp"
#include "skiff/program/cmdutil/config_files.hpp"
#include "skiff/program/feature/feature.hpp"
#include "skiff/program/server/options.hpp"

namespace skiff::localcluster {
namespace {

Result<void> add_description(UpArguments& a, ClusterDescription description) {
  for (const std::string& line : description.warnings) print_err("warning: {}\n", line);
  LocalClusterSettings& from = description.settings;
  LocalClusterSettings& to = a.values;
  const auto is_unset = [&](const char* flag) { return a.given.insert(flag).second; };
  a.name = std::move(description.name);
  if (description.lists_nodes && is_unset("nodes")) to.nodes = from.nodes;
  for (NodeLabel& label : to.labels) from.labels.push_back(std::move(label));
  to.labels = std::move(from.labels);
  a.given.insert("labels");
  if (is_unset("share-home")) to.share_home = from.share_home;
  if (description.port && is_unset("port")) to.port = *description.port;
  const auto is_range = [](const std::string& flag) { return flag.find("-cidr=") != flag.npos; };
  a.has_default_ranges =
      !description.chooses_ranges && std::ranges::none_of(to.server_flags, is_range);
  to.node_settings = std::move(from.node_settings);
  to.conventions = std::move(from.conventions);
  if (is_unset("address")) to.address = from.address;
  SKIFF_TRY(to.server_flags, merge_server_flags(from.server_flags, to.server_flags));
  return {};
}

}  // namespace

Result<OwnClusterFile> load_own_file(const std::string& path, std::string_view text,
                                     cmdutil::Flags& flags) {
  const Result<api::Value> first = api::parse_yaml(text);
  if (first && first->is_null()) return bad_request(path + ": expected a mapping");
  if (first && first->has("apiVersion")) {
    return bad_request(path +
                       " is not a cluster file; for one of k3d, see docs/migrating-from-kind.md");
  }
  SKIFF_TRY(const cmdutil::FileSettings settings, cmdutil::decode_settings(path, text));
  const api::Value& server_flags = settings.values["server-flags"];
  if (server_flags.is_string())
    return bad_request(settings.origins.at("server-flags") + ": server-flags: expected a list");
  if (settings.values.has("file"))
    return bad_request(settings.origins.at("file") + ": a cluster file cannot include another");
  // As flags, both are checked and suggested like the other keys.
  const auto& name = flags.value<std::string>("name", {}, "NAME", "");
  flags.value<std::vector<std::string>>("server-flags", {}, "FLAG,...", "");
  SKIFF_CHECK(settings.load_into(flags));
  OwnClusterFile out{name, {}};
  for (const api::Value& flag : server_flags.items()) out.server_flags.push_back(flag.as_string());
  return out;
}

std::shared_ptr<const ClusterFileFormat> format_of(std::string_view text) {
  const Result<api::Value> document = api::parse_yaml(text);
  if (!document) return nullptr;
  for (const auto& feature : make_features()) {
    auto format = std::dynamic_pointer_cast<const ClusterFileFormat>(feature);
    if (format && format->recognizes(*document)) return format;
  }
  return nullptr;
}

Result<void> load_foreign_file(UpArguments& a, const ClusterFileFormat& format,
                               std::string_view text, bool has_name_argument) {
  ClusterFileFormat::Overrides overrides;
  if (has_name_argument) overrides.name = a.name;
  overrides.release = emulated_release(a.values.server_flags);
  SKIFF_TRY(ClusterDescription description, annotate(format.describe(text, overrides), a.file));
  a.name = description.name;
  if (!emulated_release(description.settings.server_flags)) {
    overrides.release = release_of_source(a);
    if (overrides.release) {
      SKIFF_TRY(description, annotate(format.describe(text, overrides), a.file));
    }
  }
  return add_description(a, std::move(description));
}

std::optional<api::Release> release_of_default_save(const std::string& cluster) {
  return release_of_source({.name = cluster});
}

Result<void> create_cluster(ClusterDescription description, const std::string& kubeconfig,
                            Duration wait, std::FILE* output) {
  UpArguments a;
  a.output = output;
  a.must_be_new = true;
  a.kubeconfig = kubeconfig;
  SKIFF_CHECK(add_description(a, std::move(description)));
  SKIFF_TRY(const Duration usual, default_wait());
  SKIFF_TRY(const auto options, server::parse_server_options(a.values.server_flags));
  // With a CNI plugin, no node is ready before the caller has installed it.
  if (wait > usual && !options.node.cluster.uses_cni()) a.wait = wait;
  SKIFF_CHECK(run_up(std::move(a)));
  return {};
}

}  // namespace skiff::localcluster
