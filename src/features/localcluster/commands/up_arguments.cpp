#include "commands/up_arguments.hpp"

#include <unistd.h>

#include <filesystem>

#include "cluster/named_save.hpp"
#include "commands/cluster_formats.hpp"
#include "network/cluster_network.hpp"
#include "nodes/host_files.hpp"
#include "nodes/node_config.hpp"
#include "nodes/node_readiness.hpp"
#include "nodes/node_settings.hpp"
#include "ports/host_ports.hpp"
#include "skiff/api/emulation.hpp"
#include "skiff/api/version.hpp"
#include "skiff/features/localcluster/namespace_init.hpp"
#include "skiff/lib/base/files.hpp"
#include "skiff/lib/base/print.hpp"
#include "skiff/lib/base/scope_exit.hpp"
#include "skiff/lib/base/text.hpp"
#include "skiff/lib/linux/netlink.hpp"
#include "skiff/program/cmdutil/local_user.hpp"
#include "skiff/program/cmdutil/paths.hpp"
#include "skiff/program/server/options.hpp"

namespace skiff::localcluster {
namespace {

namespace fs = std::filesystem;

Result<std::string> parse_listen_address(std::string_view text) {
  if (text == "localhost") return std::string("127.0.0.1");
  const auto address = netlink::IpAddress::parse(text);
  if (!address || address->v6) return bad_request("expected an IPv4 address");
  return std::string(text);
}

Result<std::string> parse_network_name(std::string_view text) {
  if (text.empty() || text == "none") return std::string();
  if (LocalCluster::named(std::string(text))) return std::string(text);
  return bad_request("expected at most 40 characters from a-z, 0-9, - and .");
}

Result<std::string> parse_host_path(std::string_view text) {
  const std::string path(text);
  if (path.empty()) return path;
  std::error_code ec;
  return fs::absolute(path.starts_with("~/") ? cmdutil::user_home() + path.substr(1) : path, ec)
      .lexically_normal()
      .string();
}

Result<std::string> parse_save_source(std::string_view text) {
  return names_a_file(text) ? parse_host_path(text) : std::string(text);
}

Result<NodeMount> parse_existing_mount(std::string_view text) {
  const std::size_t end = std::min(text.find(':'), text.size());
  SKIFF_TRY(const std::string source, parse_host_path(text.substr(0, end)));
  SKIFF_TRY(NodeMount mount, NodeMount::parse(source + std::string(text.substr(end))));
  if (!cmdutil::path_exists(mount.source)) return errno_error(errno, mount.source);
  std::error_code ec;
  if (mount.squash && !fs::is_directory(source, ec)) return bad_request("squash needs a directory");
  return mount;
}

Result<std::string> parse_image_source(std::string_view text) {
  SKIFF_TRY(std::string path, parse_host_path(text));
  std::error_code ec;
  if (text.find_first_of("./~") != 0 && !fs::is_regular_file(path, ec)) return std::string(text);
  if (::access(path.c_str(), R_OK) != 0) return errno_error(errno, path);
  return path;
}

// Those that matter only when a cluster is created.
void add_creation_flags(cmdutil::Flags& f, UpArguments& a) {
  f.add("from", &a.from, "SAVE|FILE",
        "create the cluster from a named save or an exported file, whose path has a dot or a slash "
        "(default for a new cluster: $SKIFF_FROM_SAVE)",
        parse_save_source);
  f.add("allow-host-paths", &a.allow_host_paths, "",
        "with --from, let the pods of a file be privileged, and keep the files of its nodes");
  f.add(
      "ip-family", &a.ip_family, "FAMILY",
      "IP family of pods, Services and nodes: ipv4 (default), ipv6 or dual; only for a new cluster",
      cmdutil::OneOf({"ipv4", "ipv6", "dual"}));
}

// The flags without a variable are server flags, which normalize_arguments() passes on.
void add_up_flags(cmdutil::Flags& f, UpArguments& a) {
  LocalClusterSettings& v = a.values;
  f.add("file", &a.file, "FILE",
        "YAML cluster file whose keys are name, server-flags and the names of these flags, or a "
        "configuration of kind",
        'f');
  f.add("nodes", &v.nodes, "N", "number of nodes; can be changed later (default {})",
        cmdutil::Between<std::int64_t>{1, kMaxMachines}, 'n');
  add_creation_flags(f, a);
  f.add("labels", &v.labels, "NODE:KEY=VALUE,...", "node labels, such as node-2:zone=b");
  f.add("node-size", &v.node_sizes, "[NODE:]RESOURCE=QUANTITY,...",
        "cpu and memory of all nodes or of one, such as cpu=2,node-2:memory=4Gi (default: the "
        "host's)");
  f.value<std::int64_t>("sim-nodes", {}, "N", "number of additional simulated nodes (default 0)");
  f.value<std::string>("emulated-version", {}, "VERSION",
                       "Kubernetes version, from " + api::kOldestRelease.text() + " to " +
                           api::kNewestRelease.text() + " (default " + api::kDefaultRelease.text() +
                           ")");
  f.value<std::string>(
      "feature-gates", {}, "NAME=BOOL,...",
      "Kubernetes features to enable or disable (default: as in the emulated version)");
  f.add("port", &v.port, "PORT", "API server port (default: the first free port from 6443)",
        cmdutil::kPortNumber);
  f.add("address", &v.address, "ADDR", "IPv4 address that forwarded ports listen on (default {})",
        parse_listen_address);
  f.add("publish", &v.publish, "HOST-PORT:PORT[/udp],...",
        "fixed host ports for ports of the cluster, such as 8080:80 for Ingresses");
  f.add("allow-host-ports", &v.allow_host_ports, "PORT,...",
        "TCP ports on the host's localhost that pods can reach as host.skiff.internal");
  f.add("network", &v.network, "NAME",
        "let your clusters with this NAME reach each other; none leaves it (default for a new "
        "cluster: $SKIFF_NETWORK, or else none)",
        parse_network_name);
  f.add("mounts", &v.mounts, "SOURCE[:TARGET[:MODE]],...",
        "host paths to share with all nodes; MODE is ro, or squash to let every user write as you",
        parse_existing_mount);
  f.add("share-home", &v.share_home, "MODE",
        "share your home directory with the nodes: none (default), ro or rw", parse_home_sharing);
  f.add("logins", &v.logins, "",
        "use your Docker and Podman logins, and their images (default true, except with kind's "
        "configuration; --logins=false to disable)");
  f.add("image-cache", &a.image_cache, "",
        "share image layers with your other clusters, and take images from Docker and Podman; only "
        "for a new cluster (default true; --image-cache=false to disable)");
  f.add("registry-port", &v.registry_port, "PORT",
        "port of the cluster's image registry (default: the first free port from 5005)",
        cmdutil::kPortNumber);
  f.value<std::string>(
      "registries", {}, "FILE",
      "private registry mirrors, credentials and certificates, in k3s' registries.yaml format");
  f.add("images", &a.images, "NAME|FILE,...", "images to load from Docker, Podman or archives",
        parse_image_source);
  f.value<std::vector<std::string>>("manifests", {}, "DIR,...",
                                    "directories of manifests to deploy automatically");
  f.add("kubeconfig", &a.kubeconfig, "FILE",
        "kubeconfig file to add the context to (default: $KUBECONFIG, then ~/.kube/config)",
        parse_host_path);
  add_wait_flag(f, &a.wait);
  f.add("yes", &a.yes, "", "do not ask before deleting nodes", 'y');
}

// Records which flags were given, and adds `server_args` to the server flags of `a`. Those that it
// already has take precedence.
Result<void> normalize_arguments(UpArguments& a, const cmdutil::Flags& flags,
                                 std::vector<std::string> server_args) {
  for (const cmdutil::Flags::Setting& flag : flags.settings()) {
    const bool shortcut = flag.name == "sim-nodes" || flag.name == "registries" ||
                          flag.name == "manifests" || flag.name == "emulated-version" ||
                          flag.name == "feature-gates";
    if (a.given.insert(flag.name).second && shortcut) {
      server_args.push_back("--" + flag.name + "=" + flag.value);
    }
  }
  SKIFF_TRY(a.values.server_flags, merge_server_flags(server_args, a.values.server_flags));
  return {};
}

Result<void> load_cluster_file(UpArguments& a, cmdutil::Flags& flags, bool has_name_argument) {
  SKIFF_TRY(const std::string text, annotate(files::read(a.file), a.file));
  if (const auto format = format_of(text))
    return load_foreign_file(a, *format, text, has_name_argument);
  // Paths in the file are relative to it. Those from the command line are absolute by now.
  std::error_code ec;
  const fs::path before = fs::current_path(ec);
  fs::current_path(fs::absolute(a.file, ec).parent_path(), ec);
  if (ec) return errno_error(ec.value(), "failed to enter the directory of " + a.file);
  const ScopeExit leave([&] { fs::current_path(before, ec); });
  SKIFF_TRY(OwnClusterFile file, load_own_file(a.file, text, flags));
  if (!has_name_argument && !file.name.empty()) a.name = file.name;
  return annotate(normalize_arguments(a, flags, std::move(file.server_flags)), a.file);
}

template <class Entry>
Result<void> check_nodes_exist(const char* flag, const std::vector<Entry>& entries,
                               std::int64_t nodes) {
  for (const Entry& entry : entries) {
    if (entry.node <= nodes) continue;
    return bad_request(fmt::format("{} {}: expected a node from node-1 to {}", flag,
                                   entry.to_string(), node_name(nodes)));
  }
  return {};
}

Result<void> check_port(const std::string& address, std::int64_t number) {
  SKIFF_CHECK(open_host_port(address, {static_cast<std::uint16_t>(number), false}));
  return {};
}

// Only gives early and clear errors: a port is taken when the supervisor listens on it.
Result<void> check_ports(const LocalClusterSettings& s, const UpArguments& requested) {
  const std::int64_t port = requested.given.contains("port") ? s.port : 0;
  Result<void> api = check_port(s.address, port);
  if (api) api = check_port("127.0.0.1", port);
  if (!api) return annotate(api.error(), "--address and --port");
  SKIFF_CHECK(check_port_mappings(s));
  if (!requested.given.contains("registry-port")) return {};
  return annotate(check_port("127.0.0.1", s.registry_port), "--registry-port");
}

// The flag whose change needs a restart, or "".
std::string flag_needing_restart(const LocalClusterSettings& a, const LocalClusterSettings& b) {
  if (a.port != b.port) return "--port";
  if (a.registry_port != b.registry_port) return "--registry-port";
  if (a.address != b.address) return "--address";
  if (a.publish != b.publish) return "--publish";
  if (a.mounts != b.mounts) return "--mounts";
  if (a.share_home != b.share_home) return "--share-home";
  if (a.logins != b.logins) return "--logins";
  for (std::int64_t number = 1; number <= std::min(a.nodes, b.nodes); ++number) {
    if (size_of_node(a, number) != size_of_node(b, number)) return "--node-size";
  }
  if (node_settings_need_restart(a, b)) return "the settings of the cluster file";
  return a.server_flags != b.server_flags ? "the server flags" : "";
}

// The beginnings of the server flags whose defaults give no more access and lose no data.
// clang-format off
constexpr std::string_view kResettableFlags[] = {
    "--authentication-token-webhook-", "--cluster-dns=", "--conntrack-",
    "--disable-admission-plugins=", "--durability=", "--emulated-version=", "--helm-job-image=",
    "--horizontal-pod-autoscaler-", "--image-credential-provider-", "--log-level=", "--manifests=",
    "--node-label=", "--node-monitor-", "--node-taint=", "--pod-network-mtu=", "--proxy-mode=",
    "--raft-", "--registries=", "--resolv-conf=", "--scheduler-config=", "--sim-",
    "--snapshot-auto-restore=", "--tls-san=", "--token-auth-file=", "--write-kubeconfig"};
// clang-format on

// Whether a cluster file may unset the server flag "--NAME=VALUE": `requested` has it, or it is
// harmless to omit.
bool may_unset(const std::string& flag, const std::vector<std::string>& requested) {
  const std::string name = flag.substr(0, flag.find('=') + 1);
  const auto begins_it = [&](std::string_view start) { return name.starts_with(start); };
  const auto sets_it = [&](const std::string& given) { return given.starts_with(name); };
  return flag == name || std::ranges::any_of(kResettableFlags, begins_it) ||
         std::ranges::any_of(requested, sets_it);
}

// The file of another tool replaces the nodes with their settings, which depend on each other. So
// what it omits cannot be kept, and the file is refused if that could give access or lose data.
Result<void> check_nodes_omit_nothing(const LocalClusterSettings& before,
                                      const UpArguments& requested) {
  const LocalClusterSettings& v = requested.values;
  if (v.node_settings.empty()) return {};
  if (before.nodes > v.nodes && !requested.given.contains("nodes")) {
    return bad_request(fmt::format("{} lists no nodes, but the cluster has {}; list those to keep",
                                   requested.file, before.nodes));
  }
  for (std::int64_t n = 1; n <= std::min(before.nodes, v.nodes); ++n) {
    std::vector<std::string> omitted;
    for (const std::string& flag : before.of_node(n).flags) {
      if (!may_unset(flag, v.of_node(n).flags) && !may_unset(flag, v.server_flags))
        omitted.push_back(flag);
    }
    for (const auto& [field, value] : before.of_node(n).kubelet.members()) {
      if (!v.of_node(n).kubelet.has(field))
        omitted.push_back(fmt::format("the kubelet's {}", field));
    }
    if (omitted.empty()) continue;
    return bad_request(
        fmt::format("{} omits these settings of {}: {}; set them, or delete the cluster first",
                    requested.file, before.name_of_node(n), join(omitted, ", ")));
  }
  return {};
}

// Resets what a cluster file omits, except where that could give access or lose data.
void reset_omitted(LocalClusterSettings& s, const UpArguments& requested) {
  const LocalClusterSettings defaults;
  std::vector<std::string> kept;
  const auto keep = [&](const char* flag, const auto& value, const auto& usual) {
    if (value != usual && !requested.given.contains(flag))
      kept.push_back(fmt::format("--{}={}", flag, value));
  };
  keep("nodes", s.nodes, defaults.nodes);
  if (s.conventions.context.empty()) keep("logins", s.logins, defaults.logins);
  s.logins_chosen = false;
  if (defaults.address != "0.0.0.0") s.address = defaults.address;
  keep("address", s.address, defaults.address);
  if (!s.shares_home_unasked()) s.share_home = defaults.share_home;
  s.publish.clear();
  s.allow_host_ports.clear();
  s.network.clear();
  // A mount in a shared home directory hides or protects a part of it.
  const bool shares_home = requested.values.share_home != HomeSharing::none;
  std::erase_if(s.mounts, [&](const NodeMount& mount) {
    if (!shares_home || requested.given.contains("mounts") || !is_in_home(s, mount.target))
      return true;
    kept.push_back("--mounts=" + mount.to_string());
    return false;
  });
  s.node_sizes.clear();
  s.labels.clear();
  std::erase_if(s.server_flags, [&](const std::string& flag) {
    if (may_unset(flag, requested.values.server_flags)) return true;
    kept.push_back(flag);
    return false;
  });
  if (kept.empty()) return;
  print_err("warning: keeping {}, which {} omits; set a value to change that\n", join(kept, ", "),
            requested.file);
}

// Adds the ranges of `family` that the server flags lack. A Node's pod ranges cannot change.
Result<void> choose_ip_family(LocalClusterSettings& s, const LocalClusterSettings* existing,
                              const std::string& family) {
  if (existing == nullptr && (family == "ipv6" || family == "dual")) {
    daemon::ClusterSettings ipv4, ipv6;
    ipv6.default_to_ipv6();
    const auto flag = [&](const char* name,
                          const netlink::Ranges daemon::ClusterSettings::*ranges) {
      const std::string first = family == "dual" ? (ipv4.*ranges).to_string() + "," : "";
      return fmt::format("--{}={}{}", name, first, (ipv6.*ranges).to_string());
    };
    SKIFF_TRY(s.server_flags,
              merge_server_flags({flag("cluster-cidr", &daemon::ClusterSettings::cluster_cidr),
                                  flag("service-cidr", &daemon::ClusterSettings::service_cidr)},
                                 s.server_flags));
  }
  SKIFF_TRY(const std::string actual, ip_family_of(s.server_flags));
  const bool is_as_asked = family.empty() || family == actual;
  if (existing == nullptr) {
    if (is_as_asked) return {};
    return bad_request(fmt::format("--ip-family {}: --cluster-cidr is {}", family, actual));
  }
  SKIFF_TRY(const std::string before, ip_family_of(existing->server_flags));
  if (is_as_asked && actual == before) return {};
  return bad_request(fmt::format(
      "the cluster's IP family is {}, and cannot be changed; delete it and create it again",
      before));
}

// Version 0.2.0 recorded its default like a choice. The record of a running cluster stays true.
void end_unasked_sharing(const LocalCluster& cluster, LocalClusterSettings& s) {
  if (!s.shares_home_unasked()) return;
  if (cluster.supervisor() != 0) {
    print_err(
        "warning: the nodes still share your home directory and /host; to end that, run skiff stop "
        "{0} and skiff start {0}\n",
        cluster.name());
    return;
  }
  s.share_home = HomeSharing::none;
  print_err(
      "warning: the nodes no longer share your home directory and /host; to share folders, stop "
      "the cluster and run skiff up {} with --mounts FOLDER or --share-home rw\n",
      cluster.name());
}

void end_unasked_logins(const LocalCluster& cluster, LocalClusterSettings& s) {
  if (!s.has_logins_unasked() || cluster.supervisor() != 0) return;
  s.logins = false;
  if (!cluster.exists()) return;
  print_err(
      "warning: the nodes no longer use the logins and images of Docker and Podman; for that, stop "
      "the cluster and run skiff up {} --logins\n",
      cluster.name());
}

}  // namespace

Result<std::string> ip_family_of(const std::vector<std::string>& flags) {
  SKIFF_TRY(const auto options, server::parse_server_options(flags));
  const std::vector<Prefix>& pods = options.node.cluster.cluster_cidr.list;
  return std::string(pods.size() > 1 ? "dual" : pods.front().address.v6 ? "ipv6" : "ipv4");
}

std::optional<api::Release> emulated_release(const std::vector<std::string>& flags) {
  for (std::string_view flag : flags) {
    if (next_token(flag, '=') != "--emulated-version") continue;
    if (const Result<api::Release> release = api::parse_release(flag)) return *release;
  }
  return std::nullopt;
}

Result<std::string> save_to_start_from(const LocalCluster& cluster, const UpArguments& requested) {
  if (requested.given.contains("from") || cluster.exists()) return requested.from;
  return parse_save_source(cmdutil::getenv_or_empty("SKIFF_FROM_SAVE"));
}

Result<int> run_up(UpArguments requested) {
  SKIFF_TRY(const LocalCluster cluster, LocalCluster::named(requested.name));
  SKIFF_TRY(requested.from, save_to_start_from(cluster, requested));
  if (!requested.from.empty()) return start_from_save(std::move(requested));
  if (requested.allow_host_paths) return bad_request("--allow-host-paths needs --from");
  return bring_up(requested);
}

Result<UpArguments> parse_up_arguments(cmdutil::CommandLine& line) {
  UpArguments a;
  add_up_flags(line, a);
  std::vector<std::string> server_args = line.take_after_dashes();
  const char* usage =
      "usage: skiff up [NAME] [FLAGS] [-- SERVER FLAGS]\n\n"
      "Creates, starts or updates a local cluster, which runs in the background in Linux "
      "namespaces.\nServer flags that skiff agent also has apply to all nodes.\n";
  SKIFF_TRY(const auto names, line.parse(usage, {0, 1}));
  if (!names.empty()) a.name = names.front();
  SKIFF_CHECK(normalize_arguments(a, line, std::move(server_args)));
  if (!a.file.empty()) SKIFF_CHECK(load_cluster_file(a, line, !names.empty()));
  return a;
}

Result<std::string> name_in_cluster_file(std::string_view path) {
  const std::string file(path);
  SKIFF_TRY(const std::string text, annotate(files::read(file), file));
  UpArguments a{.name = "", .file = file};
  if (const auto format = format_of(text)) {
    SKIFF_TRY(a.name, annotate(format->cluster_name(text), file));
  } else {
    cmdutil::CommandLine flags("skiff up", {});
    add_up_flags(flags, a);
    SKIFF_CHECK(load_cluster_file(a, flags, false));
  }
  if (!a.name.empty()) return a.name;
  return bad_request(a.file + " has no name; pass the cluster's name instead of the file");
}

Result<LocalClusterSettings> settings_for(const LocalCluster& cluster,
                                          const UpArguments& requested) {
  LocalClusterSettings before;
  before.home = cmdutil::user_home().starts_with('/') ? cmdutil::user_home() : "";
  before.user = cmdutil::sudo_user() ? cmdutil::sudo_user()->uid : ::geteuid();
  before.image_cache = requested.image_cache;
  withhold_home(before);
  if (cluster.exists()) {
    SKIFF_TRY(before, cluster.settings());
  }
  if (requested.given.contains("image-cache") && before.image_cache != requested.image_cache) {
    return bad_request("--image-cache cannot be changed; delete the cluster and create it again");
  }
  LocalClusterSettings s = before;
  const LocalClusterSettings& v = requested.values;
  SKIFF_CHECK(check_nodes_omit_nothing(before, requested));
  if (!requested.file.empty()) reset_omitted(s, requested);
  const auto is_set = [&](const char* flag) { return requested.given.contains(flag); };
  if (is_set("port")) s.port = v.port;
  if (is_set("registry-port")) s.registry_port = v.registry_port;
  if (is_set("nodes")) s.nodes = v.nodes;
  if (is_set("address")) s.address = v.address;
  if (is_set("publish")) s.publish = v.publish;
  if (is_set("allow-host-ports")) s.allow_host_ports = v.allow_host_ports;
  if (is_set("network")) s.network = v.network;
  if (!is_set("network") && (!cluster.exists() || requested.is_new_copy)) {
    SKIFF_TRY(s.network, annotate(parse_network_name(cmdutil::getenv_or_empty("SKIFF_NETWORK")),
                                  "SKIFF_NETWORK"));
  }
  if (is_set("mounts")) s.mounts = v.mounts;
  if (is_set("share-home")) s.share_home = v.share_home;
  s.share_home_chosen |= is_set("share-home");
  end_unasked_sharing(cluster, s);
  if (is_set("logins")) s.logins = v.logins;
  SKIFF_CHECK(update_node_settings(s, v, cluster.exists() ? before.nodes : 0));
  s.logins_chosen |= is_set("logins");
  end_unasked_logins(cluster, s);
  s.stopped_nodes.clear();
  const auto is_of_removed_node = [&](const auto& entry) { return entry.node > s.nodes; };
  std::erase_if(s.labels, is_of_removed_node);
  std::erase_if(s.node_sizes, is_of_removed_node);
  if (is_set("node-size")) s.node_sizes = v.node_sizes;
  SKIFF_CHECK(check_nodes_exist("--node-size", s.node_sizes, s.nodes));
  if (is_set("labels")) s.labels = v.labels;
  SKIFF_CHECK(check_nodes_exist("--labels", s.labels, s.nodes));
  withhold_unshared(before, s);
  SKIFF_TRY(s.server_flags, merge_server_flags(s.server_flags, v.server_flags));
  SKIFF_CHECK(choose_ip_family(s, cluster.exists() ? &before : nullptr, requested.ip_family));
  SKIFF_CHECK(check_server_flags(s.server_flags));
  if (!cluster.exists()) SKIFF_CHECK(check_ranges_avoid_nodes(s));
  if (cluster.supervisor() == 0) {
    SKIFF_CHECK(check_ports(s, requested));
    for (const unsigned port : unavailable_ports(cluster, s.address)) {
      print_err("warning: the cluster's port {} is in use, so it gets another one; see skiff ls\n",
                port);
    }
  } else if (const std::string flag = flag_needing_restart(before, s); !flag.empty()) {
    return bad_request("failed to change " + flag + ": the cluster \"" + cluster.name() +
                       "\" is running; run skiff stop " + cluster.name() + " first");
  }
  return s;
}

}  // namespace skiff::localcluster
