// Translates ports, mounts and the configuration files of kind and k3d.
#include <fmt/format.h>
#include <unistd.h>

#include "skiff/api/codec.hpp"
#include "skiff/lib/base/text.hpp"
#include "skiff/program/cmdutil/local_cluster.hpp"
#include "translation.hpp"

namespace skiff::localcluster {
namespace {

// Removes a setting that has been translated, so that the others can be listed.
api::Value take_setting(api::Value& object, std::string_view key) {
  api::Value value = object[key];
  if (object.is_object()) object.erase(key);
  return value;
}

std::string setting_text(const api::Value& value) {
  return value.is_string() || value.is_null() ? value.as_string() : api::to_json(value);
}

void note_remaining_settings(const api::Value& object, const std::string& prefix,
                             Translation& out) {
  for (const auto& [key, value] : object.members()) {
    const std::string path = prefix + std::string(key);
    if (value.is_object()) {
      note_remaining_settings(value, path + ".", out);
    } else {
      out.notes.push_back(path + ": not translated");
    }
  }
}

void add_api_address(const api::Value& address, const api::Value& port, Translation& out) {
  if (!address.is_null()) out.flags.push_back("--address=" + setting_text(address));
  if (!port.is_null()) out.flags.push_back("--port=" + setting_text(port));
}

void add_kind_node(api::Value node, Translation& out) {
  const std::string prefix = fmt::format("nodes[{}].", out.nodes++);
  if (take_setting(node, "role").as_string() == "control-plane" && out.nodes > 1) {
    out.notes.push_back(prefix + "role: only the first node of a local cluster is a server");
  }
  const api::Value labels = take_setting(node, "labels");
  for (const auto& [key, value] : labels.members()) {
    out.flags.push_back(fmt::format("--labels={}:{}={}", cmdutil::node_name(out.nodes),
                                    std::string(key), setting_text(value)));
  }
  const api::Value ports = take_setting(node, "extraPortMappings");
  for (const api::Value& port : ports.items()) {
    const std::string& address = port["listenAddress"].as_string();
    out.add_port(fmt::format("{}{}:{}/{}", address.empty() ? "" : address + ":",
                             setting_text(port["hostPort"]), setting_text(port["containerPort"]),
                             port["protocol"].as_string_or("tcp")));
  }
  const api::Value mounts = take_setting(node, "extraMounts");
  for (api::Value mount : mounts.items()) {
    std::string mapping = take_setting(mount, "hostPath").as_string();
    mapping += ":" + take_setting(mount, "containerPath").as_string();
    out.flags.push_back("--mounts=" + mapping +
                        (take_setting(mount, "readOnly").as_bool() ? ":ro" : ""));
    note_remaining_settings(mount, prefix + "extraMounts.", out);
  }
  note_remaining_settings(node, prefix, out);
}

void add_kind_settings(api::Value& document, Translation& out) {
  const api::Value name = take_setting(document, "name");
  if (out.cluster.empty()) out.cluster = name.as_string();
  const api::Value nodes = take_setting(document, "nodes");
  out.nodes = 0;
  for (const api::Value& node : nodes.items()) add_kind_node(node, out);
  api::Value networking = take_setting(document, "networking");
  const api::Value address = take_setting(networking, "apiServerAddress");
  add_api_address(address, take_setting(networking, "apiServerPort"), out);
  note_remaining_settings(networking, "networking.", out);
}

void add_k3d_settings(api::Value& document, Translation& out) {
  const api::Value metadata = take_setting(document, "metadata");
  if (out.cluster.empty()) out.cluster = metadata["name"].as_string();
  const auto count = [&](const char* key, std::int64_t fallback) -> std::int64_t {
    const auto number = parse_integer<std::uint16_t>(setting_text(document[key]));
    if (number) document.erase(key);
    return number ? *number : fallback;
  };
  const std::int64_t servers = count("servers", 1);
  if (servers > 1)
    out.notes.push_back("servers: only the first node of a local cluster is a server");
  out.nodes = servers + count("agents", 0);
  api::Value kube_api = take_setting(document, "kubeAPI");
  const api::Value address = take_setting(kube_api, "hostIP");
  add_api_address(address, take_setting(kube_api, "hostPort"), out);
  note_remaining_settings(kube_api, "kubeAPI.", out);
  const api::Value ports = take_setting(document, "ports");
  for (const api::Value& port : ports.items()) out.add_port(setting_text(port["port"]));
  const api::Value volumes = take_setting(document, "volumes");
  for (const api::Value& volume : volumes.items()) out.add_mount(volume["volume"].as_string());
  api::Value options = take_setting(document, "options");
  api::Value k3s = take_setting(options, "k3s");
  const api::Value arguments = take_setting(k3s, "extraArgs");
  for (const api::Value& argument : arguments.items()) {
    out.add_k3s_argument(argument["arg"].as_string());
  }
  note_remaining_settings(k3s, "options.k3s.", out);
  note_remaining_settings(options, "options.", out);
}

bool is_kind_configuration(const api::Value& document) {
  return document["apiVersion"].as_string().starts_with("kind.x-k8s.io/");
}

}  // namespace

void Translation::add_port(std::string_view mapping) {
  std::string_view rest = mapping.substr(0, mapping.find('@'));
  const std::vector<std::string_view> parts = split(next_token(rest, '/'), ':');
  const std::string protocol = lower(rest);
  const std::string suffix = protocol.empty() || protocol == "tcp" ? "" : "/" + protocol;
  const std::string port =
      parts.size() < 2 ? "" : fmt::format("{}:{}{}", parts[parts.size() - 2], parts.back(), suffix);
  const auto published = cmdutil::PublishedPort::parse(port);
  constexpr std::uint16_t kFirstUnprivilegedPort = 1024;
  if (!published || (published->host < kFirstUnprivilegedPort && ::geteuid() != 0)) {
    notes.push_back("port " + std::string(mapping) +
                    ": not translated; ports are forwarded without it, and skiff ls shows them");
    return;
  }
  flags.push_back("--publish=" + port);
  if (parts.size() > 2 && parts[0] != "127.0.0.1") {
    notes.push_back("port " + std::string(mapping) +
                    ": listens on 127.0.0.1 unless you add --address");
  }
}

void Translation::add_mount(std::string_view mapping) {
  const std::size_t filter = mapping.rfind('@');
  const bool has_filter =
      filter != std::string_view::npos && mapping.find('/', filter) == std::string_view::npos;
  std::string_view paths = has_filter ? mapping.substr(0, filter) : mapping;
  if (paths.ends_with(":rw")) paths.remove_suffix(3);
  flags.push_back("--mounts=" + std::string(paths));
}

void Translation::add_k3s_argument(std::string_view argument) {
  const std::string flag(argument.substr(0, argument.rfind('@')));
  if (flag.starts_with("--disable=") || flag.starts_with("--tls-san=")) {
    server_flags.push_back(flag);
  } else {
    notes.push_back(flag + ": if skiff server --help lists it, add it after --");
  }
}

void Translation::add_configuration(api::Value document) {
  if (is_kind_configuration(document)) {
    add_kind_settings(document, *this);
  } else {
    add_k3d_settings(document, *this);
  }
  for (const char* key : {"apiVersion", "kind"}) document.erase(key);
  note_remaining_settings(document, "", *this);
}

bool is_foreign_configuration(const api::Value& document) {
  return is_kind_configuration(document) ||
         document["apiVersion"].as_string().starts_with("k3d.io/");
}

}  // namespace skiff::localcluster
