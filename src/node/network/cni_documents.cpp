#include "cni_documents.hpp"

#include <fmt/format.h>

#include "skiff/api/views/core.hpp"
#include "skiff/lib/base/text.hpp"

namespace skiff::network::cni {
namespace {

constexpr std::string_view kVersions[] = {"0.1.0", "0.2.0", "0.3.0", "0.3.1",
                                          "0.4.0", "1.0.0", "1.1.0"};

// Returns the newest version that both the file and skiff support. The oldest files name none.
std::string version_of(const Config& file) {
  const std::string named = file.cni_version.empty() ? "0.1.0" : file.cni_version;
  std::string newest;
  for (const std::string_view known : kVersions) {
    if (named == known || contains(file.cni_versions, known)) newest = known;
  }
  return newest;
}

struct PortMapping {
  std::int64_t host_port = 0, container_port = 0;
  std::string protocol, host_ip;

  void json_fields(api::JsonFields& f) {
    f("hostPort", host_port);
    f("containerPort", container_port);
    f("protocol", protocol);
    f("hostIP", host_ip);
  }
};

struct CapabilityArguments {
  std::optional<BandwidthLimits> bandwidth;
  std::string cgroup_path;
  sys::ResolvConf dns;
  std::vector<PortMapping> port_mappings;
  Value annotations;

  void json_fields(api::JsonFields& f) {
    f("bandwidth", bandwidth);
    f.omit_empty("cgroupPath", cgroup_path);
    api::JsonFields resolver = f.object("dns");
    resolver("servers", dns.servers);
    resolver("searches", dns.searches);
    resolver("options", dns.options);
    f.omit_empty("portMappings", port_mappings);
    f("io.kubernetes.cri.pod-annotations", annotations);
  }
};

std::vector<PortMapping> port_mappings(api::corev1::Pod pod) {
  std::vector<PortMapping> out;
  for (const auto containers : {pod.spec().init_containers(), pod.spec().containers()}) {
    for (const auto container : containers) {
      for (const auto port : container.ports()) {
        if (port.host_port() == 0) continue;
        out.push_back({port.host_port(), port.container_port(), lower(port.protocol().str()),
                       port.host_ip()});
      }
    }
  }
  return out;
}

// In bits: a tenth of a second's worth, and no less than the largest packet of a veth.
std::uint64_t burst_for(std::uint64_t rate) {
  constexpr std::uint64_t kMinBurst = 1U << 20U, kMaxBurst = INT32_MAX;
  return rate == 0 ? 0 : std::clamp(rate / 10, kMinBurst, kMaxBurst);
}

}  // namespace

Result<Config> parse_config(std::string_view text) {
  SKIFF_TRY(const Value file, api::parse_json(text));
  SKIFF_TRY(Config config, api::decode_record<Config>(file));
  if (config.name.empty()) return Error{Code::invalid, "the network has no name"};
  config.cni_version = version_of(config);
  if (config.cni_version.empty())
    return Error{Code::invalid, "cniVersion must be between 0.1.0 and 1.1.0"};
  if (config.plugins.empty()) {
    SKIFF_TRY(config.plugins.emplace_back(), api::decode_record<Plugin>(file));
    if (config.plugins[0].type.empty()) return invalid("it lists no plugin");
  }
  for (const Plugin& plugin : config.plugins) {
    const std::string& type = plugin.type;
    if (type.empty() || type.find('/') != std::string::npos) {
      return Error{Code::invalid, "each plugin needs a type: the name of its program, not a path"};
    }
  }
  return config;
}

bool uses_builtin_plugin(const Config& config) {
  return std::ranges::any_of(config.plugins, [](const Plugin& plugin) {
    const std::string& type = plugin.type;
    return type == kBuiltinType || type == "multus" || type == "multus-shim";
  });
}

std::string arguments(const Sandbox& sandbox) {
  return fmt::format(
      "IgnoreUnknown=1;K8S_POD_NAMESPACE={};K8S_POD_NAME={};K8S_POD_INFRA_CONTAINER_ID={};"
      "K8S_POD_UID={}",
      sandbox.pod->ns(), sandbox.pod->name(), sandbox.id, sandbox.pod->uid());
}

Value capabilities(const Sandbox& sandbox, bool host_ports) {
  CapabilityArguments out{.cgroup_path = sandbox.cgroup_path,
                          .dns = sandbox.dns,
                          .annotations = sandbox.pod->annotations()};
  if (const auto [ingress, egress] = sandbox.bandwidth; ingress != 0 || egress != 0)
    out.bandwidth = BandwidthLimits{ingress, burst_for(ingress), egress, burst_for(egress)};
  if (host_ports) out.port_mappings = port_mappings(api::corev1::Pod(sandbox.pod->root()));
  return api::encode_record(out);
}

Value request(const Config& config, const Plugin& plugin, const Value& capabilities,
              const Value& previous) {
  Value out = plugin.document;
  out.set("cniVersion", config.cni_version);
  out.set("name", config.name);
  if (!previous.is_null()) out.set("prevResult", previous);
  Value runtime_config;
  for (const auto& [name, wanted] : plugin.capabilities) {
    if (wanted && !capabilities[name].is_null()) runtime_config.set(name, capabilities[name]);
  }
  if (!runtime_config.is_null()) out.set("runtimeConfig", std::move(runtime_config));
  return out;
}

Result<PodAddress> address_of(const Value& result, bool v6_first) {
  std::optional<IpAddress> first, second;
  const auto take = [&](const std::string& text) {
    const auto prefix = netlink::Prefix::parse(text);
    if (!prefix) return;
    auto& slot = prefix->address.v6 == v6_first ? first : second;
    if (!slot) slot = prefix->address;
  };
  const auto added = api::decode_record<AddResult>(result);
  if (!added) return annotate(added.error(), "invalid result from the CNI plugins");
  for (const IpConfig& ip : added->ips) {
    const auto link = static_cast<std::size_t>(ip.interface.value_or(-1));
    if (link >= added->interfaces.size() || added->interfaces[link].name == "eth0")
      take(ip.address);
  }
  take(added->ip4);
  take(added->ip6);
  if (!first) std::swap(first, second);
  if (!first) return Error{Code::invalid, "the CNI plugins assigned no address to eth0"};
  return PodAddress{*first, second, ""};
}

std::string error_message(std::string_view output, std::string_view errors) {
  constexpr std::size_t kMaxBytes = 800;  // it has to fit into an event
  std::string out(trim(errors.empty() ? output : errors));
  if (const auto reported = api::parse_record<PluginError>(output))
    out = reported->msg + (reported->details.empty() ? "" : "; " + reported->details);
  out.resize(std::min(out.size(), kMaxBytes));
  while (!api::is_utf8(out)) out.pop_back();
  return out.empty() ? "no error message" : out;
}

}  // namespace skiff::network::cni
