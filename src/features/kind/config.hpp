// kind's configuration file, kind.x-k8s.io/v1alpha4.
// Source: https://kind.sigs.k8s.io/docs/user/configuration/
#pragma once

#include <map>
#include <optional>
#include <string>
#include <vector>

#include "skiff/api/value.hpp"

namespace skiff::kind {

inline constexpr const char* kDefaultName = "kind";

// Unset for null, a list, a mapping and a fraction, whose digits are not kept as they were written.
std::optional<std::string> scalar_text(const api::Value& value);

struct JsonPatch {
  std::string group, version, kind, patch;
};

struct KubeadmPatches {
  std::vector<std::string> merge;  // YAML
  std::vector<JsonPatch> json;
};

struct Mount {
  std::string container_path, host_path, propagation;
  bool read_only = false;
  bool selinux_relabel = false;
};

struct ExtraPort {
  std::int32_t container_port = 0;
  std::int32_t host_port = 0;
  std::string listen_address, protocol;
};

enum class Role : std::uint8_t { control_plane, worker };

struct Node {
  Role role = Role::control_plane;
  std::string image;
  std::map<std::string, std::string> labels;
  std::vector<Mount> mounts;
  std::vector<ExtraPort> ports;
  KubeadmPatches patches;
};

struct Networking {
  std::string ip_family = "ipv4";
  std::int32_t api_server_port = 0;
  std::string api_server_address = "127.0.0.1";
  std::string pod_subnet = "10.244.0.0/16";
  std::string service_subnet = "10.96.0.0/16";
  bool has_subnets = false;  // false: the file leaves both to the default
  bool disable_default_cni = false;
  std::string kube_proxy_mode = "iptables";
  std::optional<std::vector<std::string>> dns_search;
};

// The defaults describe the cluster that kind creates without a file.
struct Config {
  std::string name = kDefaultName;
  std::vector<Node> nodes = {Node()};
  bool has_name = false;  // false: the file leaves it to the default
  bool has_nodes = false;
  Networking networking;
  std::map<std::string, bool> feature_gates;
  std::map<std::string, std::string> runtime_config;
  KubeadmPatches patches;
  std::vector<std::string> containerd_patches;       // TOML
  std::vector<std::string> containerd_json_patches;  // JSON
};

// As kind does, refuses other versions, unknown or repeated fields, and values of the wrong type.
// The values are checked by translate().
Result<Config> parse_config(std::string_view text);

}  // namespace skiff::kind
