// CNI network configurations, plugin inputs and results. Pure functions.
#pragma once

#include <string>
#include <string_view>

#include "skiff/api/record.hpp"
#include "skiff/node/network/pod_network.hpp"

namespace skiff::network::cni {

using api::Value;

struct Plugin {
  std::string type;
  std::map<std::string, bool> capabilities;
  Value document;  // all members, which only the plugin understands

  void json_fields(api::JsonFields& f) {
    f.visit(document);
    f("type", type);
    f.omit_empty("capabilities", capabilities);
  }
};

struct Config {
  std::string cni_version, name;
  std::vector<Plugin> plugins;
  std::vector<std::string> cni_versions;  // the alternatives in a file

  void json_fields(api::JsonFields& f) {
    f("cniVersion", cni_version);
    f("name", name);
    f("plugins", plugins);
    f.omit_empty("cniVersions", cni_versions);
  }
};

// The capability "bandwidth". Rates are in bits per second and bursts in bits; 0 is no limit.
struct BandwidthLimits {
  std::uint64_t ingress_rate = 0, ingress_burst = 0, egress_rate = 0, egress_burst = 0;

  void json_fields(api::JsonFields& f) {
    f.omit_empty("ingressRate", ingress_rate);
    f.omit_empty("ingressBurst", ingress_burst);
    f.omit_empty("egressRate", egress_rate);
    f.omit_empty("egressBurst", egress_burst);
  }
};

// What a plugin prints if it fails.
struct PluginError {
  std::int64_t code = 0;
  std::string msg, details;

  void json_fields(api::JsonFields& f) {
    f("code", code);
    f.required("msg", msg);
    f.omit_empty("details", details);
  }
};

struct Interface {
  std::string name, mac, sandbox;

  void json_fields(api::JsonFields& f) {
    f("name", name);
    f.omit_empty("mac", mac);
    f.omit_empty("sandbox", sandbox);
  }
};

struct IpConfig {
  std::string address, gateway;
  std::optional<std::int64_t> interface;  // an index
  std::string version;                    // "4" or "6", before version 1.0.0

  void json_fields(api::JsonFields& f) {
    f("address", address);
    f("gateway", gateway);
    f("interface", interface);
    f.omit_empty("version", version);
  }
};

struct RouteConfig {
  std::string dst, gw;

  void json_fields(api::JsonFields& f) {
    f("dst", dst);
    f("gw", gw);
  }
};

struct AddResult {
  std::vector<Interface> interfaces;
  std::vector<IpConfig> ips;
  std::vector<RouteConfig> routes;
  std::string ip4, ip6;  // before version 0.3.0, which skiff does not write

  void json_fields(api::JsonFields& f) {
    f("interfaces", interfaces);
    f("ips", ips);
    f("routes", routes);
    if (!f.reading()) return;
    f.object("ip4")("ip", ip4);
    f.object("ip6")("ip", ip6);
  }
};

// Parses a plugin list or a single plugin's configuration. Fails with invalid if a name is missing
// or a plugin's type is a path.
Result<Config> parse_config(std::string_view text);

// The type of the plugin that provides the built-in network, and the name of its program.
inline constexpr const char* kBuiltinType = "skiff";
// Whether a parsed configuration has that plugin, or Multus, which delegates to the next one.
bool uses_builtin_plugin(const Config& config);

// CNI_ARGS.
std::string arguments(const Sandbox& sandbox);
// Returns the pod's capability arguments, by capability name.
Value capabilities(const Sandbox& sandbox, bool host_ports);
// The standard input of one of the plugins of `config`. `previous`: a result, or null.
Value request(const Config& config, const Plugin& plugin, const Value& capabilities,
              const Value& previous);

// The first address of each family that a result gives to eth0; invalid when there is none.
Result<PodAddress> address_of(const Value& result, bool v6_first);
// Extracts a failed plugin's error message from its standard output and standard error.
std::string error_message(std::string_view output, std::string_view errors);

// The built-in plugin and the node's process exchange one JSON document in each direction. The
// reply is a CNI result, a CNI error, or null.
inline constexpr std::size_t kMaxMessageBytes = 1U << 20U;

// The members of its configuration that the built-in plugin uses. A runtime adds all but `socket`.
struct BuiltinConfig {
  std::string socket, cni_version;
  BandwidthLimits bandwidth;

  void json_fields(api::JsonFields& f) {
    f("socket", socket);
    if (!f.reading()) return;
    f("cniVersion", cni_version);
    f.object("runtimeConfig")("bandwidth", bandwidth);
  }
};

struct PluginRequest {
  std::string command, container_id, netns, ifname, cni_version;
  BandwidthLimits bandwidth;

  void json_fields(api::JsonFields& f) {
    f("command", command);
    f("containerID", container_id);
    f("netns", netns);
    f("ifname", ifname);
    f("cniVersion", cni_version);
    f("bandwidth", bandwidth);
  }
};

// CNI specification 1.0.0, section 5.
enum class ErrorCode : std::uint8_t {
  incompatible_version = 1,
  unknown_container = 3,
  invalid_variables = 4,
  invalid_config = 7,
  try_again = 11,
};

inline api::Value error_reply(ErrorCode code, const std::string& message) {
  return api::encode_record(PluginError{static_cast<int>(code), message});
}

}  // namespace skiff::network::cni
