#include "containerd.hpp"

#include <set>

#include "skiff/api/patch.hpp"
#include "skiff/features/localcluster/kind_registry.hpp"
#include "skiff/lib/base/files.hpp"
#include "skiff/lib/base/text.hpp"
#include "skiff/node/runtime/images.hpp"
#include "skiff/program/cmdutil/paths.hpp"
#include "toml.hpp"

namespace skiff::kind {
namespace {

using api::Value;

constexpr const char* kCriPlugin = "io.containerd.grpc.v1.cri";
constexpr const char* kImagesPlugin = "io.containerd.cri.v1.images";  // since containerd 2.0
constexpr const char* kDefaultHostsPath = "/etc/containerd/certs.d";
constexpr const char* kNoContainerd = "skiff does not run containerd";

constexpr KnownSetting kKnownOfContainerd[] = {
    {"containerd.version", "2", nullptr},
    {"*.enable_cdi", "true", nullptr},
    {"*.default_runtime_name", "runc", nullptr},
    {"*.runtimes.runc.runtime_type", "io.containerd.runc.v2", nullptr},
    {"*.runtimes.runc.options.SystemdCgroup", "*", kNoContainerd},
    {"*.sandbox_image", "*", kNoContainerd},
    {"*.snapshotter", "overlayfs", nullptr},
    {"*.snapshotter", "native", kNoContainerd},
    {"*.snapshotter", "fuse-overlayfs", kNoContainerd},
    {"*.discard_unpacked_layers", "*", kNoContainerd},
    {"*.disable_snapshot_annotations", "*", kNoContainerd},
    {"*.max_concurrent_*", "*", kNoContainerd},
    {"*.use_local_image_pull", "*", kNoContainerd},
    {"*.image_pull_with_sync_fs", "*", kNoContainerd},
    {"*.stats_collect_period", "*", kNoContainerd},
    {"*.stream_idle_timeout", "*", kNoContainerd},
    {"*.drain_exec_sync_io_timeout", "*", kNoContainerd},
    {"*.max_container_log_line_size", "*", kNoContainerd},
    {"*.io.containerd.gc.v1.scheduler.*", "*", kNoContainerd},
    {"containerd.grpc.max_*_message_size", "*", kNoContainerd},
    {"containerd.metrics.*", "*", kNoContainerd},
    {"containerd.oom_score", "*", kNoContainerd},
    {"containerd.timeouts.*", "*", kNoContainerd},
    {"*.image_pull_progress_timeout", "*", kNoContainerd},
    {"containerd.debug.*", "*", kNoContainerd}};

Value patched_containerd(const Config& config, Findings& findings) {
  Value out;
  out.member("plugins").member(kCriPlugin).set("containerd", Value::object());
  for (const std::string& text : config.containerd_patches) {
    const Result<Value> patch = parse_toml(text);
    if (!findings.check("containerdConfigPatches", patch)) continue;
    if (patch->has("version") && (*patch)["version"] != Value(2)) {
      findings.warn("a patch for another version of containerd's configuration than 2",
                    "it is skipped, as in kind");
    } else {
      api::merge_patch(out, *patch);
    }
  }
  for (const std::string& text : config.containerd_json_patches) {
    const Result<Value> operations = api::parse_json(text);
    if (findings.check("containerdConfigPatchesJSON6902", operations))
      findings.check("containerdConfigPatchesJSON6902", api::json_patch(out, *operations));
  }
  return out;
}

// "HOST[:PORT]" of a URL, whose scheme is optional.
std::string_view authority_of(std::string_view url) {
  if (const std::size_t end = url.find("://"); end != url.npos) url.remove_prefix(end + 3);
  return next_token(url, '/');
}

bool is_container_url(std::string_view url) {
  const std::string_view host = split(authority_of(url), ':').front();
  return !host.empty() && host != "localhost" && host.find_first_of(".[") == host.npos;
}

using HostPorts = std::map<std::string, std::uint16_t, std::less<>>;  // by "CONTAINER:PORT"

// kind's nodes reach the host's registry localhost:PORT by the name of its container, in Docker's
// network. skiff's nodes reach localhost:PORT itself. Returns the containers that are dropped.
HostPorts drop_container_endpoints(Value& mirrors) {
  HostPorts out;
  for (api::Member& mirror : mirrors.mutable_members()) {
    std::string_view port_text = mirror.name;
    const std::string_view host = next_token(port_text, ':');
    const auto port = parse_integer<std::uint16_t>(port_text);
    Value* endpoints = mirror.value.find("endpoint");
    if ((host != "localhost" && host != "127.0.0.1") || !port) continue;
    if (endpoints == nullptr || !endpoints->is_array()) continue;
    std::erase_if(endpoints->mutable_items(), [&](const Value& url) {
      if (!is_container_url(url.as_string())) return false;
      out.emplace(authority_of(url.as_string()), *port);
      return true;
    });
  }
  return out;
}

// The URL at which the host reaches the http:// URL of a container; "" if none is known.
std::string published_url(std::string_view url, const HostPorts& known,
                          const PublishedPorts& published) {
  if (!url.starts_with("http://")) return "";
  const std::string_view authority = authority_of(url);
  std::string_view port_text = authority;
  const std::string container(next_token(port_text, ':'));
  std::optional<std::uint16_t> port;
  if (const auto found = known.find(authority); found != known.end()) {
    port = found->second;
  } else if (published) {
    port = published(container, parse_integer<std::uint16_t>(port_text).value_or(80));
  }
  if (!port) return "";
  return fmt::format("{}{}{}", localcluster::kPublishedEndpointPrefix, *port,
                     url.substr(url.find(authority, url.find('/')) + authority.size()));
}

// Replaces the names of containers by the host's ports that lead to them.
void locate_containers(Value& registries, const PublishedPorts& published, Findings& findings) {
  Value mirrors = take(registries, {"mirrors"}, Value::Type::object);
  if (mirrors.is_null()) mirrors = Value::object();
  const HostPorts known = drop_container_endpoints(mirrors);
  for (api::Member& mirror : mirrors.mutable_members()) {
    Value* endpoints = mirror.value.find("endpoint");
    if (endpoints == nullptr || !endpoints->is_array()) continue;
    for (Value& url : endpoints->mutable_items()) {
      if (!is_container_url(url.as_string())) continue;
      if (const std::string own = published_url(url.as_string(), known, published); !own.empty()) {
        url = own;
        continue;
      }
      findings.warn(
          fmt::format("the mirror {} of {}", url.as_string(), std::string_view(mirror.name)),
          "nodes are not in Docker's network; publish the container's port before this command, "
          "unless the host resolves that name");
    }
  }
  using localcluster::kKindRegistry;
  const std::string usual =
      published_url(fmt::format("http://{}", kKindRegistry), known, published);
  if (!usual.empty() && !mirrors.has(kKindRegistry))
    mirrors.member(kKindRegistry).set("endpoint", Value::array({usual}));
  if (!mirrors.empty()) registries.set("mirrors", std::move(mirrors));
}

// Moves the TLS settings of one host of a hosts.toml to the configs of `registries`.
void take_host_settings(Value& host, std::string_view url, const std::string& directory,
                        Value& registries) {
  const auto set = [&](const char* key, Value value) {
    registries.member("configs").member(authority_of(url)).member("tls").set(key, std::move(value));
  };
  if (take(host, {"skip_verify"}, Value::Type::boolean).as_bool())
    set("insecure_skip_verify", true);
  if (host["ca"].is_array() && host["ca"].size() == 1)
    host.set("ca", Value(host["ca"][std::size_t{0}]));
  if (const auto ca = take_text(host, {"ca"}))
    set("ca_file", ca->starts_with('/') ? *ca : directory + "/" + *ca);
  // skiff asks a mirror for tags too, and never pushes.
  const auto capabilities = host["capabilities"].items();
  if (std::ranges::count(capabilities, Value("pull")) != 0) host.erase("capabilities");
}

// `directory` is the node's directory for one registry.
void add_hosts_directory(const localcluster::NodeSettings& node, const std::string& directory,
                         Value& registries, Findings& findings) {
  const std::string name = directory.substr(directory.rfind('/') + 1);
  const std::string registry = name == "_default" ? "*" : name;
  const std::string path = path_on_host(node, directory + "/hosts.toml").value_or("");
  if (!cmdutil::path_exists(path)) {  // Docker's layout, with only certificates
    for (const std::string& file :
         files::list_or_empty(path_on_host(node, directory).value_or(""))) {
      Value host = Value::object({{"ca", file}});
      if (file.ends_with(".crt") && !registries["configs"][registry]["tls"].has("ca_file")) {
        take_host_settings(host, registry, directory, registries);
      } else if (file.ends_with(".crt") || file.ends_with(".cert")) {
        findings.refuse(directory + "/" + file, "only one CA file is supported here");
      }
    }
    return;
  }
  const Result<std::string> text = files::read(path);
  Result<Value> file = text ? parse_toml(*text) : text.error();
  if (!findings.check(path, file)) return;
  Value endpoints = Value::array();
  if (Value* hosts = file->find("host"); hosts != nullptr && hosts->is_object()) {
    for (auto& [url, host] : hosts->mutable_members()) {
      endpoints.push_back(url);
      take_host_settings(host, url, directory, registries);
    }
  }
  const std::optional<std::string> server = take_text(*file, {"server"});
  if (server && *server != "https://" + registry) endpoints.push_back(*server);
  take_host_settings(*file, server.value_or(registry), directory, registries);
  registries.member("mirrors").set(registry, Value::object({{"endpoint", std::move(endpoints)}}));
  findings.report_rest(path, *file, {});
}

// The directories below `path` that the node's mounts provide.
std::set<std::string> hosts_directories(const localcluster::NodeSettings& node,
                                        const std::string& path) {
  std::set<std::string> out;
  for (const std::string& name : files::list_or_empty(path_on_host(node, path).value_or("")))
    out.insert(path + "/" + name);
  for (const localcluster::NodeMount& mount : node.mounts) {
    if (mount.target.starts_with(path + "/"))
      out.insert(mount.target.substr(0, mount.target.find('/', path.size() + 1)));
  }
  return out;
}

}  // namespace

void translate_containerd(const Config& config, const PublishedPorts& published, Translation& out) {
  Value document = patched_containerd(config, out.findings);
  Value of_all_nodes = Value::object();
  for (const char* plugin : {kCriPlugin, kImagesPlugin}) {
    const Value registry = take(document, {"plugins", plugin, "registry"}, Value::Type::object);
    if (registry.is_object()) api::merge_patch(of_all_nodes, registry);
  }
  out.findings.report_rest("containerd", document, kKnownOfContainerd);
  const std::string paths = take_text(of_all_nodes, {"config_path"}).value_or(kDefaultHostsPath);
  runtime::ImageOptions options;
  if (!out.findings.check("containerdConfigPatches",
                          runtime::read_registries(api::to_json(of_all_nodes), options)))
    return;
  for (localcluster::NodeSettings& node : out.settings.node_settings) {
    Value registries = of_all_nodes;
    for (const auto& path : split_nonempty<std::string>(paths, ":")) {
      for (const std::string& directory : hosts_directories(node, cmdutil::normal_path(path)))
        add_hosts_directory(node, directory, registries, out.findings);
    }
    locate_containers(registries, published, out.findings);
    out.findings.check("hosts.toml", runtime::read_registries(api::to_json(registries), options));
    if (!registries.empty()) node.registries = std::move(registries);
  }
}

}  // namespace skiff::kind
