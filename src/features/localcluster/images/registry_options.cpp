#include "images/registry_options.hpp"

#include <fmt/format.h>

#include "network/host_names.hpp"
#include "nodes/mount_points.hpp"
#include "skiff/features/localcluster/namespace_init.hpp"
#include "skiff/lib/base/files.hpp"
#include "skiff/lib/base/text.hpp"
#include "skiff/program/cmdutil/paths.hpp"
#include "skiff/program/server/options.hpp"

namespace skiff::localcluster {
namespace {

// The host's file that one of the `mounts` puts at `path` on a node.
std::optional<std::string> mounted_source(const std::vector<NodeMount>& mounts,
                                          const std::string& path) {
  std::optional<std::string> out;
  for (const NodeMount& mount : mounts) {  // a later one covers an earlier one
    const std::string target = cmdutil::normal_path(mount.target);
    if ((path + "/").starts_with(target + "/")) out = mount.source + path.substr(target.size());
  }
  return out;
}

Result<void> read_registries_file(const std::string& path, runtime::ImageOptions& options) {
  SKIFF_TRY(const std::string text, annotate(files::read(path), "--registries"));
  return annotate(runtime::read_registries(text, options), path);
}

Result<void> read_node_registries(const std::string& flag, const NodeSettings& node,
                                  const std::vector<NodeMount>& mounts,
                                  runtime::ImageOptions& options) {
  if (!flag.empty()) return read_registries_file(flag, options);
  if (!node.registries.empty())
    return runtime::read_registries(api::to_json(node.registries), options);
  const auto mounted = mounted_source(mounts, "/etc/skiff/registries.yaml");
  if (!mounted || !cmdutil::path_exists(*mounted)) return {};
  return read_registries_file(*mounted, options);
}

}  // namespace

Result<runtime::ImageOptions> registry_options(const LocalClusterSettings& settings, int number) {
  SKIFF_TRY(const auto flags, server::parse_server_options(settings.server_flags));
  runtime::ImageOptions out = flags.worker.images;
  std::vector<NodeMount> mounts = mounts_of_node(settings, number);
  const Result<void> read =
      read_node_registries(flags.worker.registries, settings.of_node(number), mounts, out);
  if (!read) return bad_request(read.error().message);
  mounts.insert(mounts.begin(), NodeMount{"", kHostRoot});
  for (auto& [name, registry] : out.registries) {
    for (std::string* path : {&registry.ca_file, &registry.cert_file, &registry.key_file})
      *path = mounted_source(mounts, *path).value_or(*path);
  }
  return out;
}

std::string registry_on_host(const LocalClusterSettings& settings, const std::string& registry) {
  std::string_view port = registry;
  std::string_view host = next_token(port, ':');
  const std::string suffix = registry.substr(host.size());
  if (host == kHostName || host == kDockerHostName || host == kHostAddress) host = "localhost";
  const bool is_loopback =
      host == "localhost" || host == "127.0.0.1" || host.ends_with(".localhost");
  if (is_loopback && std::ranges::count(settings.original_registry_ports, port) != 0)
    return fmt::format("{}:{}", host, settings.registry_port);
  return std::string(host) + suffix;
}

}  // namespace skiff::localcluster
