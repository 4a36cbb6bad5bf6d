#include "skiff/features/localcluster/local_cluster.hpp"

#include <fcntl.h>
#include <grp.h>
#include <sys/prctl.h>
#include <sys/stat.h>
#include <unistd.h>

#include <cerrno>
#include <cstdlib>
#include <filesystem>
#include <sstream>

#include "skiff/api/client/kubeconfig.hpp"
#include "skiff/api/editors/clientcmd.hpp"
#include "skiff/api/format_version.hpp"
#include "skiff/api/record.hpp"
#include "skiff/api/selector.hpp"
#include "skiff/lib/base/files.hpp"
#include "skiff/lib/base/text.hpp"
#include "skiff/lib/linux/system.hpp"
#include "skiff/program/cmdutil/flag_types.hpp"
#include "skiff/program/cmdutil/kubeconfig_file.hpp"
#include "skiff/program/cmdutil/local_user.hpp"
#include "skiff/program/cmdutil/paths.hpp"
#include "skiff/program/cmdutil/untrusted_kubeconfig.hpp"

namespace skiff::localcluster {
namespace {

namespace fs = std::filesystem;
using api::Value;

bool is_valid_cluster_name(const std::string& name) {
  constexpr std::size_t kMaxLength = 40;  // node names, context names and paths are made of it
  const auto is_alphanumeric = [](char c) {
    return (c >= 'a' && c <= 'z') || (c >= '0' && c <= '9');
  };
  const auto is_label = [&](std::string_view label) {
    return !label.empty() && is_alphanumeric(label.front()) && is_alphanumeric(label.back()) &&
           std::ranges::all_of(label, [&](char c) { return is_alphanumeric(c) || c == '-'; });
  };
  return name.size() <= kMaxLength && std::ranges::all_of(split(name, '.'), is_label);
}

// The state and the parent PID from /proc/PID/stat. They follow the name, which may hold anything.
std::vector<std::string> stat_fields(pid_t pid) {
  const std::string text = files::read_or_empty(fmt::format("/proc/{}/stat", pid));
  const std::size_t end = text.rfind(')');
  if (end == std::string::npos) return {};
  auto fields = split_nonempty<std::string>(text.substr(end + 1), " ");
  if (fields.size() > 2) fields.resize(2);
  return fields;
}

struct flock whole_file_lock(short type) {
  struct flock lock {};
  lock.l_type = type;
  lock.l_whence = SEEK_SET;
  return lock;
}

std::vector<std::string> searched_directories() {
  std::vector<std::string> out = {clusters_directory()};
  const std::optional<cmdutil::LocalUser> user = cmdutil::sudo_user();
  if (user && cmdutil::getenv_or_empty("SKIFF_CLUSTERS").empty()) {
    const std::string data = cmdutil::getenv_or_empty("XDG_DATA_HOME");
    out.push_back((data.empty() ? user->home + "/.local/share" : data) + "/skiff/clusters");
  }
  return out;
}

constexpr std::string_view kHomeSharingNames[] = {"rw", "ro", "none"};  // in the enum's order

}  // namespace

bool in_container_image() { return ::access("/etc/skiff-image", F_OK) == 0; }

Result<HomeSharing> parse_home_sharing(std::string_view text) {
  for (std::size_t i = 0; i < std::size(kHomeSharingNames); ++i) {
    if (text == kHomeSharingNames[i]) return static_cast<HomeSharing>(i);
  }
  return bad_request("expected rw, ro or none");
}

Result<PublishedPort> PublishedPort::parse(std::string_view text) {
  std::string_view rest = text;
  const auto ports = split(next_token(rest, '/'), ':');
  PublishedPort out{parse_integer<std::uint16_t>(ports.front()).value_or(0),
                    parse_integer<std::uint16_t>(ports.back()).value_or(0), iequals(rest, "udp")};
  const bool valid_protocol = rest.empty() || out.udp || iequals(rest, "tcp");
  if (valid_protocol && ports.size() <= 2 && out.host != 0 && out.cluster != 0) return out;
  return bad_request("expected HOST-PORT:PORT or HOST-PORT:PORT/udp, such as 8080:80");
}

std::string PublishedPort::to_string() const {
  return fmt::format("{}:{}{}", host, cluster, udp ? "/udp" : "");
}

Result<NodeMount> NodeMount::parse(std::string_view text) {
  const auto parts = split(text, ':');
  NodeMount out{std::string(parts[0]), std::string(parts[parts.size() > 1 ? 1 : 0]),
                parts.size() == 3 && parts[2] == "ro", parts.size() == 3 && parts[2] == "squash"};
  const bool valid_target =
      out.target.starts_with('/') && fs::path(out.target).lexically_normal() != "/";
  if (valid_target && !out.source.empty() && (parts.size() < 3 || out.read_only || out.squash))
    return out;
  return bad_request("expected SOURCE[:TARGET[:ro|squash]], with an absolute TARGET other than /");
}

std::string NodeMount::to_string() const {
  return fmt::format("{}:{}{}", source, target, read_only ? ":ro" : squash ? ":squash" : "");
}

Result<AllowedPort> AllowedPort::parse(std::string_view text) {
  SKIFF_TRY(const std::uint16_t port, cmdutil::kPortNumber(text));
  return AllowedPort{port};
}

std::string AllowedPort::to_string() const { return fmt::to_string(number); }

Result<NodeLabel> NodeLabel::parse(std::string_view text) {
  const std::int64_t number = node_number(next_token(text, ':'));
  const auto parts = split(text, '=');
  // Without its other operators, a selector has the syntax of a label.
  if (number < 1 || parts.size() != 2 || text.find_first_of("!, \t\r\n") != text.npos)
    return bad_request("expected NODE:KEY=VALUE, such as node-2:zone=b");
  SKIFF_CHECK(api::LabelSelector::parse(text));
  return NodeLabel{number, std::string(parts[0]), std::string(parts[1])};
}

std::string NodeLabel::to_string() const {
  return fmt::format("{}:{}={}", node_name(node), key, value);
}

Result<NodeResource> NodeResource::parse(std::string_view text) {
  const bool names_node = text.find(':') != text.npos;
  const std::int64_t number = names_node ? node_number(next_token(text, ':')) : 0;
  if (names_node && number < 1) return bad_request("expected a node such as node-2");
  const std::string resource(next_token(text, '='));
  const auto quantity = api::Quantity::parse(text);
  const auto within = [&](const char* least, const char* most) {
    return quantity && *api::Quantity::parse(least) <= *quantity &&
           *quantity <= *api::Quantity::parse(most);
  };
  // The minimum leaves room for the node's own processes.
  if ((resource == "cpu" && within("100m", "4096")) ||
      (resource == "memory" && within("256Mi", "64Ti"))) {
    return NodeResource{number, resource, *quantity};
  }
  return bad_request("expected cpu=100m to 4096, or memory=256Mi to 64Ti");
}

std::string NodeResource::to_string() const {
  return fmt::format("{}{}={}", node == 0 ? "" : node_name(node) + ":", name, amount.to_string());
}

std::string node_name(std::int64_t number) { return fmt::format("node-{}", number); }

std::int64_t node_number(std::string_view name) {
  const std::int64_t number = parse_integer(name.substr(name.rfind('-') + 1)).value_or(0);
  return name == node_name(number) ? number : 0;
}

const NodeSettings& LocalClusterSettings::of_node(std::int64_t number) const {
  static const NodeSettings none;
  if (number < 1 || number > std::ssize(node_settings)) return none;
  return node_settings[static_cast<std::size_t>(number - 1)];
}

std::string LocalClusterSettings::name_of_node(std::int64_t number) const {
  return of_node(number).name.empty() ? node_name(number) : of_node(number).name;
}

std::int64_t LocalClusterSettings::number_of_node(std::string_view name) const {
  const auto found = std::ranges::find(node_settings, name, &NodeSettings::name);
  if (name.empty() || found == node_settings.end()) return node_number(name);
  return found - node_settings.begin() + 1;
}

std::int64_t LocalClusterSettings::servers() const {
  std::int64_t count = 1;
  while (of_node(count + 1).server) ++count;
  return count;
}

std::string clusters_directory() {
  const std::string chosen = cmdutil::getenv_or_empty("SKIFF_CLUSTERS");
  std::error_code ec;
  return fs::absolute(chosen.empty() ? cmdutil::default_data_dir() + "/clusters" : chosen, ec);
}

Result<LocalCluster> LocalCluster::named(const std::string& name) {
  if (!is_valid_cluster_name(name)) {
    return Error{Code::bad_request, "\"" + name +
                                        "\" is not a valid cluster name; use at most 40 characters "
                                        "from a-z, 0-9, - and ., such as dev-2"};
  }
  for (const std::string& directory : searched_directories()) {
    LocalCluster cluster(name, directory + "/" + name);
    if (cluster.exists()) return cluster;
  }
  return LocalCluster(name, clusters_directory() + "/" + name);
}

LocalCluster LocalCluster::at(const std::string& directory) {
  return {fs::path(directory).filename().string(), directory};
}

std::vector<LocalCluster> LocalCluster::all() {
  std::vector<LocalCluster> out;
  std::error_code ec;
  for (const std::string& directory : searched_directories()) {
    for (const auto& entry : fs::directory_iterator(directory, ec)) {
      LocalCluster cluster = at(entry.path().string());
      if (cluster.exists()) out.push_back(std::move(cluster));
    }
  }
  std::sort(out.begin(), out.end(),
            [](const LocalCluster& a, const LocalCluster& b) { return a.name_ < b.name_; });
  return out;
}

std::optional<LocalCluster> LocalCluster::current(const Value& kubeconfig) {
  std::vector<LocalCluster> found = all();
  std::erase_if(found, [&](const LocalCluster& cluster) {
    const auto own = cluster.read_kubeconfig();
    return !own || !cmdutil::is_current_cluster(kubeconfig, *own);
  });
  return found.size() == 1 ? std::optional(found.front()) : std::nullopt;
}

Result<Value> LocalCluster::read_kubeconfig() const {
  SKIFF_TRY(Value config, client::read_kubeconfig_file(kubeconfig()));
  SKIFF_CHECK(cmdutil::check_untrusted_kubeconfig(config, kubeconfig()));
  const Result<LocalClusterSettings> s = settings();
  for (Value& entry : config.member("clusters").mutable_items()) {
    const auto cluster = api::edit<api::clientcmdv1::Cluster>(entry.member("cluster"));
    if (s && !s->conventions.kubeconfig_host.empty())
      cluster.set_server(fmt::format("https://{}:{}", s->conventions.kubeconfig_host, s->port));
    // Scripts find the address with `grep server`, and the certificate has this one.
    if (cluster.view().server().view().starts_with("https://127.0.0.1:"))
      cluster.clear_tls_server_name();
  }
  return config;
}

std::string LocalCluster::context() const {
  return name_ == "default" ? "skiff" : "skiff-" + name_;
}

bool LocalCluster::exists() const { return ::access(file(kSettingsFile).c_str(), F_OK) == 0; }

static void json_fields(api::JsonFields& f, AddedContext& c) {
  f("kubeconfig", c.kubeconfig);
  f("name", c.name);
  f("madeKubeconfig", c.created_kubeconfig);
  f.omit_empty("caDigest", c.ca_digest);
}

static void json_fields(api::JsonFields& f, PortMapping& m) {
  f("address", m.address);
  f("host", m.host);
  f("port", m.port);
  f.omit_empty("udp", m.udp);
}

static void json_fields(api::JsonFields& f, NodeSettings& n) {
  f("name", n.name);
  f.omit_empty("server", n.server);
  f.omit_empty("flags", n.flags);
  f.omit_empty("kubelet", n.kubelet);
  f.omit_empty("registries", n.registries);
  f.omit_empty("mounts", n.mounts);
  f.omit_empty("ports", n.ports);
}

static void json_fields(api::JsonFields& f, LocalClusterSettings& s) {
  f("nodes", s.nodes);
  f("port", s.port);
  f("registryPort", s.registry_port);
  f("address", s.address);
  f("home", s.home);
  f("user", s.user);
  f("shareHome", api::Named{s.share_home, kHomeSharingNames});
  f.omit_empty("shareHomeChosen", s.share_home_chosen);
  f.omit_empty("withheldPaths", s.withheld_paths);
  f("logins", s.logins);
  f.omit_empty("loginsChosen", s.logins_chosen);
  f.omit_empty("imageCache", s.image_cache);
  f("contexts", s.contexts);
  f.omit_empty("labels", s.labels);
  f.omit_empty("publish", s.publish);
  f.omit_empty("allowHostPorts", s.allow_host_ports);
  f.omit_empty("network", s.network);
  f.omit_empty("originalRegistryPorts", s.original_registry_ports);
  f.omit_empty("mounts", s.mounts);
  f.omit_empty("serverFlags", s.server_flags);
  f.omit_empty("nodeSizes", s.node_sizes);
  f.omit_empty("stoppedNodes", s.stopped_nodes);
  f.omit_empty("nodeSettings", s.node_settings);
  f.omit_empty("contextName", s.conventions.context);
  f.omit_empty("kubeconfigHost", s.conventions.kubeconfig_host);
  f.omit_empty("onlyMappedPorts", s.conventions.only_mapped_ports);
  f.omit_empty("standardIsDefault", s.conventions.standard_is_default);
  f.omit_empty("providerPrefix", s.conventions.provider_prefix);
  f("searchDomains", s.conventions.search_domains);
}

Result<LocalClusterSettings> LocalCluster::settings() const {
  auto text = files::read(file(kSettingsFile));
  if (!text && text.error().code == Code::not_found) {
    return Error{Code::not_found,
                 "there is no cluster \"" + name_ + "\"; list clusters with skiff ls"};
  }
  if (!text) return text.error();
  auto document = api::parse_yaml(*text);
  if (!document) return annotate(document.error(), file(kSettingsFile));
  const Value& v = *document;
  SKIFF_CHECK(api::check_format_version(formats::kClusterSettings, v, file(kSettingsFile)));
  if (!v.has("registryPort")) {
    return Error{Code::invalid, file(kSettingsFile) + " was not written by skiff up"};
  }
  auto s = api::decode_record<LocalClusterSettings>(v);
  if (!s) return annotate(s.error(), file(kSettingsFile));
  if (s->address.empty()) s->address = LocalClusterSettings().address;
  return s;
}

Result<void> LocalCluster::save(const LocalClusterSettings& s) const {
  Value record = api::encode_record(s);
  record.set(formats::kVersionMember, formats::kClusterSettings.version);
  return files::write_private(file(kSettingsFile), api::to_yaml(record));
}

pid_t LocalCluster::supervisor() const {
  const int fd = ::open(file("lock").c_str(), O_RDWR | O_CLOEXEC);
  if (fd < 0) return 0;
  struct flock lock = whole_file_lock(F_WRLCK);
  const int r = ::fcntl(fd, F_GETLK, &lock);
  ::close(fd);
  return r == 0 && lock.l_type != F_UNLCK ? lock.l_pid : 0;
}

Result<void> LocalCluster::acquire_lock() const {
  const std::string path = file("lock");
  const int fd = ::open(path.c_str(), O_RDWR | O_CREAT | O_CLOEXEC, 0600);  // never closed
  if (fd < 0) return errno_error(errno, "failed to open " + path);
  struct flock lock = whole_file_lock(F_WRLCK);
  if (::fcntl(fd, F_SETLK, &lock) == 0) return {};
  return Error{Code::conflict, "the cluster \"" + name_ + "\" is already running"};
}

bool LocalCluster::paused() const {
  const pid_t pid = supervisor();
  const std::vector<pid_t> tree = pid == 0 ? std::vector<pid_t>() : cluster_processes(pid);
  if (tree.size() < 2) return false;
  const auto fields = stat_fields(tree[1]);
  return !fields.empty() && fields[0] == "T";
}

Result<void> LocalCluster::require_running() const {
  const std::string cluster = "the cluster \"" + name_ + "\" is ";
  if (supervisor() == 0) return unavailable(cluster + "stopped; run skiff start " + name_);
  if (paused()) return unavailable(cluster + "paused; run skiff resume " + name_);
  return {};
}

std::vector<ForwardedAddress> LocalCluster::forwarded_addresses() const {
  std::vector<ForwardedAddress> out;
  if (supervisor() == 0) return out;
  const Result<std::string> text = files::read(file("ports"));
  std::istringstream in(text ? *text : "");
  for (ForwardedAddress line; in >> line.name >> line.address;) out.push_back(line);
  return out;
}

Result<void> LocalCluster::become_owner() const {
  struct stat s {};
  if (::geteuid() != 0 || ::stat(directory_.c_str(), &s) != 0 || s.st_uid == 0) return {};
  if (::setgroups(0, nullptr) != 0 || ::setgid(s.st_gid) != 0 || ::setuid(s.st_uid) != 0) {
    return errno_error(errno, "failed to switch to the owner of " + directory_);
  }
  ::prctl(PR_SET_DUMPABLE, 1);  // or the ID maps of child processes could not be written
  if (const auto user = cmdutil::user_by_id(s.st_uid)) ::setenv("HOME", user->home.c_str(), 1);
  return {};
}

std::vector<pid_t> process_tree(pid_t pid) {
  std::multimap<pid_t, pid_t> children;
  for (const std::string& name : files::list_or_empty("/proc")) {
    const pid_t child = std::atoi(name.c_str());
    if (child <= 0) continue;
    children.emplace(parent_process(child), child);
  }
  std::vector<pid_t> out = {pid};
  for (std::size_t i = 0; i < out.size(); ++i) {
    const auto [from, to] = children.equal_range(out[i]);
    for (auto it = from; it != to; ++it) out.push_back(it->second);
  }
  return out;
}

std::vector<pid_t> cluster_processes(pid_t supervisor) {
  std::vector<pid_t> out = {supervisor};
  for (const pid_t pid : process_tree(supervisor)) {
    const pid_t parent = parent_process(pid);
    const bool is_inside =
        parent == supervisor
            ? trim(files::read_or_empty(fmt::format("/proc/{}/comm", pid))) == kNamespaceInitName
            : std::ranges::count(out, parent) != 0;
    if (is_inside) out.push_back(pid);
  }
  return out;
}

pid_t parent_process(pid_t pid) {
  const auto fields = stat_fields(pid);
  return fields.size() == 2 ? std::atoi(fields[1].c_str()) : 0;
}

std::string path_on_node(const std::string& path) {
  std::error_code ec;
  const fs::path real = fs::weakly_canonical(fs::absolute(path, ec), ec);
  return kHostRoot + (ec ? path : real.string());
}

}  // namespace skiff::localcluster
