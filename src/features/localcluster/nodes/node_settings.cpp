#include "nodes/node_settings.hpp"

#include <netinet/in.h>

#include <filesystem>

#include "ports/host_ports.hpp"
#include "skiff/features/localcluster/namespace_init.hpp"
#include "skiff/lib/base/files.hpp"
#include "skiff/lib/base/text.hpp"
#include "skiff/program/cmdutil/paths.hpp"
#include "skiff/program/cmdutil/prepare_command.hpp"

namespace skiff::localcluster {

Result<void> update_node_settings(LocalClusterSettings& settings,
                                  const LocalClusterSettings& requested,
                                  std::int64_t existing_nodes) {
  const std::int64_t servers = existing_nodes > 0 ? settings.servers() : requested.servers();
  const bool has_new = !requested.node_settings.empty();
  if (settings.nodes < servers || (has_new && requested.servers() != servers)) {
    return bad_request(
        fmt::format("the cluster has {} control plane node{}, and that cannot be changed", servers,
                    servers == 1 ? "" : "s"));
  }
  if (has_new) settings.conventions = requested.conventions;
  // --address may have replaced it.
  if (settings.conventions.kubeconfig_host != settings.address)
    settings.conventions.kubeconfig_host.clear();
  if (!has_new) return {};
  std::vector<NodeSettings> nodes = requested.node_settings;
  // A node that is being removed needs its name until it is gone.
  for (auto n = std::ssize(nodes) + 1; n <= std::ssize(settings.node_settings); ++n)
    nodes.push_back({.name = settings.name_of_node(n)});
  for (std::int64_t n = 1; n <= std::min(existing_nodes, requested.nodes); ++n) {
    if (requested.of_node(n).name.empty() || requested.name_of_node(n) == settings.name_of_node(n))
      continue;
    return bad_request(fmt::format("failed to rename the node {} to {}; delete the cluster first",
                                   settings.name_of_node(n), requested.name_of_node(n)));
  }
  settings.node_settings = std::move(nodes);
  return {};
}

bool node_settings_need_restart(const LocalClusterSettings& a, const LocalClusterSettings& b) {
  for (std::int64_t n = 1; n <= std::max(a.nodes, b.nodes); ++n) {
    if (a.of_node(n).ports != b.of_node(n).ports) return true;
    if (n <= std::min(a.nodes, b.nodes) && a.of_node(n) != b.of_node(n)) return true;
  }
  return a.conventions != b.conventions;
}

Result<void> check_port_mappings(const LocalClusterSettings& settings) {
  std::vector<HostSockets> open;
  for (std::int64_t n = 1; n <= settings.nodes; ++n) {
    for (const PortMapping& mapping : settings.of_node(n).ports) {
      Result<HostSockets> sockets = open_host_port(mapping.address, {mapping.host, mapping.udp});
      if (sockets) {
        open.push_back(std::move(*sockets));
        continue;
      }
      Error error = annotate(sockets.error(), "port mapping of " + settings.name_of_node(n));
      if (error.code == Code::forbidden && mapping.host < IPPORT_RESERVED) {
        constexpr int kFirstPreparedPort = 80;
        error.message += "; allow it with: ";
        error.message +=
            mapping.host >= kFirstPreparedPort
                ? cmdutil::prepare_command() + " --ports"
                : fmt::format("sudo sysctl net.ipv4.ip_unprivileged_port_start={}", mapping.host);
      }
      return error;
    }
  }
  return {};
}

Result<void> create_mount_sources(const LocalClusterSettings& settings) {
  for (std::int64_t n = 1; n <= settings.nodes; ++n) {
    for (const NodeMount& mount : settings.of_node(n).mounts) {
      std::error_code ec;
      if (!cmdutil::path_exists(mount.source))
        std::filesystem::create_directories(mount.source, ec);
      if (ec) return errno_error(ec.value(), "failed to create the mount source " + mount.source);
    }
  }
  return {};
}

Result<void> add_node_settings(api::Value& config, const LocalCluster& cluster,
                               const LocalClusterSettings& settings, int number) {
  const NodeSettings& node = settings.of_node(number);
  const auto add = [&](std::string_view name, const std::string& value) {
    // A flag of skiff up takes precedence, or adds to a list.
    if (!config.has(name)) {
      config.set(name, value);
    } else if (name == "node-label" || name == "node-taint") {
      config.set(name, fmt::format("{},{}", config[name].as_string(), value));
    }
  };
  for (std::string_view flag : node.flags) {
    const std::string_view name = trim(next_token(flag, '='), "-");
    add(name, std::string(flag));
  }
  const std::string directory = node_name(number);
  if (!node.name.empty()) add("node-label", fmt::format("{}={}", kNodeDirectoryLabel, directory));
  // Version 0.2.0 gave the node its registry credentials in this file.
  std::error_code ec;
  std::filesystem::remove(cluster.file(directory + "/registries-config.json"), ec);
  return {};
}

Result<std::vector<std::string>> server_arguments(const LocalCluster& cluster,
                                                  const LocalClusterSettings& settings, int number,
                                                  Random& random) {
  std::vector<std::string> out = {"--https-port", fmt::to_string(settings.port)};
  if (settings.servers() == 1) return out;
  constexpr std::size_t kTokenLength = 32;
  const std::string token = cluster.file("join-token.server");
  if (!cmdutil::path_exists(token))
    SKIFF_CHECK(files::write_private(token, random.name_suffix(kTokenLength)));
  out.insert(out.end(), {"--token-file", token});
  out.push_back(number == 1
                    ? "--cluster-init"
                    : "--server=https://" + join_host_port(machine_address(1), settings.port));
  return out;
}

}  // namespace skiff::localcluster
