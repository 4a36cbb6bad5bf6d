#include "hardened.hpp"

#include <unistd.h>

#include <algorithm>

#include "skiff/lib/base/files.hpp"
#include "skiff/lib/base/text.hpp"
#include "skiff/lib/linux/file_tree.hpp"
#include "skiff/lib/linux/program.hpp"
#include "skiff/program/agent/options.hpp"
#include "skiff/program/cmdutil/paths.hpp"
#include "upgrade.hpp"

namespace skiff::install {
namespace {

// An agent has flags of these names too, but with another meaning.
constexpr std::string_view kControlPlaneOnly[] = {"server", "token", "token-file",
                                                  "encryption-keys-command"};
constexpr std::string_view kAgentOnly[] = {"data-dir", "node-name", "autonomous", "seccomp-default",
                                           "node-pod-security"};

// The names that k3s has for these are valid for both roles.
bool is_node_component(std::string_view name) {
  return agent::is_agent_component(name) || name == "coredns" || name == "traefik";
}

Result<void> divide_components(const std::string& list, HardenedSettings& out) {
  std::vector<std::string> agent_components = split_nonempty<std::string>(list, ",");
  if (std::ranges::count(agent_components, "kubelet") > 0) {
    return bad_request("--hardened installs a node, and cannot be combined with --disable kubelet");
  }
  out.control_plane.set("disable", list.empty() ? "kubelet" : "kubelet," + list);
  std::erase_if(agent_components, [](const std::string& name) { return !is_node_component(name); });
  out.agent.set("disable", join(agent_components, ","));
  return {};
}

}  // namespace

Result<HardenedSettings> divide_settings(const api::Value& given, const HardenedSettings& saved,
                                         const std::string& node_name) {
  HardenedSettings out;
  for (const auto& [key, value] : given.members()) {
    const std::string name(key);
    if (name == "disable") {
      SKIFF_CHECK(divide_components(value.as_string(), out));
      continue;
    }
    if (std::ranges::count(kAgentOnly, name) == 0) out.control_plane.set(name, value);
    if (agent::is_agent_flag(name) && std::ranges::count(kControlPlaneOnly, name) == 0) {
      out.agent.set(name, value);
    }
  }
  const auto add_default = [](api::Value& to, const api::Value& old, const char* name,
                              api::Value value) {
    if (!to.has(name) && !old.has(name)) to.set(name, std::move(value));
  };
  // A server's name is reserved, so the node cannot share it.
  const std::string node = given.has("node-name") ? given["node-name"].as_string() : node_name;
  add_default(out.control_plane, saved.control_plane, "node-name", node + "-control-plane");
  add_default(out.control_plane, saved.control_plane, "disable", "kubelet");
  add_default(out.agent, saved.agent, "seccomp-default", true);
  add_default(out.agent, saved.agent, "node-pod-security", "baseline");
  return out;
}

Result<void> check_hardened_options(const server::ServerOptions& control_plane,
                                    const std::string& agent_name) {
  if (std::ranges::count(control_plane.membership.encryption.resources, "secrets") == 0) {
    return bad_request("--hardened encrypts Secrets; add secrets to --encrypt");
  }
  if (std::ranges::count(control_plane.certificates.tls_san, agent_name) > 0) {
    return bad_request("--tls-san reserves the name " + agent_name +
                       " for the control plane; give the node another --node-name");
  }
  if (control_plane.write_kubeconfig == cmdutil::kHardenedKubeconfig) {
    return bad_request(
        "--hardened does not share the admin kubeconfig; remove --write-kubeconfig-mode and "
        "--write-kubeconfig-group");
  }
  if (control_plane.node.https_port < 1024) {
    return bad_request("--hardened needs an --https-port of 1024 or above");
  }
  return {};
}

// It names the files, because the control plane renews them.
Result<void> write_admin_kubeconfig(const daemon::NodeOptions& control_plane) {
  constexpr std::string_view kFormat = R"(apiVersion: v1
kind: Config
clusters:
- name: skiff
  cluster:
    server: "{0}"
    certificate-authority: {1}/pki/ca.crt
users:
- name: skiff-admin
  user:
    client-certificate: {1}/pki/admin.crt
    client-key: {1}/pki/admin.key
contexts:
- name: skiff
  context:
    cluster: skiff
    user: skiff-admin
current-context: skiff
)";
  return files::write_private(
      cmdutil::kHardenedKubeconfig,
      fmt::format(kFormat, control_plane.local_url(), kControlPlaneDataDir));
}

Result<std::string> create_agent_token() {
  sys::Program command;
  command.argv = {kInstalledProgram, "token", "create",       "--agent",
                  "--ttl",           "1h",    "--kubeconfig", cmdutil::kHardenedKubeconfig};
  SKIFF_TRY(const sys::ProgramResult result, sys::run_program(command));
  if (result.status != 0) return unavailable(result.errors);
  return std::string(trim(result.output));
}

bool has_control_plane_data() { return cmdutil::path_exists(kControlPlaneStorage); }

Result<void> remove_control_plane_data() {
  ::unlink(kControlPlaneDataDir);
  return sys::remove_tree(kControlPlaneStorage);
}

}  // namespace skiff::install
