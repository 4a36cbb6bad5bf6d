#include "localcluster/local_cluster.hpp"

#include <arpa/inet.h>
#include <fcntl.h>
#include <grp.h>
#include <netinet/in.h>
#include <sys/file.h>
#include <sys/prctl.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <unistd.h>

#include <cerrno>
#include <csignal>
#include <cstdlib>
#include <filesystem>
#include <fstream>
#include <set>

#include "localcluster/namespace_init.hpp"
#include "localcluster/user.hpp"
#include "options/options.hpp"
#include "skiff/api/value.hpp"
#include "skiff/base/files.hpp"
#include "skiff/base/text.hpp"
#include "skiff/base/unique_fd.hpp"
#include "skiff/kubectl/kubeconfig_file.hpp"
#include "skiff/linux/system.hpp"

namespace skiff::app {
namespace {

namespace fs = std::filesystem;
using api::Value;

constexpr const char* kSettings = "cluster.yaml";

bool is_label(const std::string& name) {
  constexpr std::size_t kMax = 40;  // node names, context names and paths are made of it
  const auto plain = [](char c) { return (c >= 'a' && c <= 'z') || (c >= '0' && c <= '9'); };
  return !name.empty() && name.size() <= kMax && plain(name.front()) && plain(name.back()) &&
         std::all_of(name.begin(), name.end(), [&](char c) { return plain(c) || c == '-'; });
}

// Fields of /proc/PID/stat after the name, which may hold anything: state, parent, ...
std::vector<std::string> stat_fields(pid_t pid) {
  std::string text;
  const std::string path = "/proc/" + std::to_string(pid) + "/stat";
  if (sys::real_system().read_file(path.c_str(), text) < 0) return {};
  const std::size_t end = text.rfind(')');
  if (end == std::string::npos) return {};
  std::vector<std::string> out;
  std::size_t at = end + 2;
  for (int i = 0; i < 2 && at < text.size(); ++i) {
    const std::size_t space = text.find(' ', at);
    out.push_back(text.substr(at, space - at));
    at = space == std::string::npos ? text.size() : space + 1;
  }
  return out;
}

struct flock whole_file_lock(short type) {
  struct flock lock {};
  lock.l_type = type;
  lock.l_whence = SEEK_SET;
  return lock;
}

std::vector<std::string> searched_directories() {
  std::vector<std::string> out = {clusters_directory()};
  const std::optional<LocalUser> user = sudo_user();
  if (user && variable("SKIFF_CLUSTERS").empty()) {
    const std::string data = variable("XDG_DATA_HOME");
    out.push_back((data.empty() ? user->home + "/.local/share" : data) + "/skiff/clusters");
  }
  return out;
}

constexpr std::pair<const char*, std::vector<std::string> LocalClusterSettings::*> kLists[] = {
    {"labels", &LocalClusterSettings::labels},
    {"publish", &LocalClusterSettings::publish},
    {"allowHostPorts", &LocalClusterSettings::allow_host_ports},
    {"mounts", &LocalClusterSettings::mounts},
    {"serverFlags", &LocalClusterSettings::server_flags}};

}  // namespace

Result<PublishedPort> PublishedPort::parse(std::string_view text) {
  std::string_view rest = text;
  const auto ports = split(next_token(rest, '/'), ':');
  PublishedPort out{parse_integer<std::uint16_t>(ports.front()).value_or(0),
                    parse_integer<std::uint16_t>(ports.back()).value_or(0), iequals(rest, "udp")};
  const bool protocol = rest.empty() || out.udp || iequals(rest, "tcp");
  if (protocol && ports.size() <= 2 && out.host != 0 && out.cluster != 0) return out;
  return bad_request("--publish " + std::string(text) +
                     ": expected HOST-PORT:PORT or HOST-PORT:PORT/udp, such as 8080:80");
}

Result<NodeMount> NodeMount::parse(std::string_view text) {
  const auto parts = split(text, ':');
  NodeMount out{std::string(parts[0]), std::string(parts[parts.size() > 1 ? 1 : 0]),
                parts.size() == 3 && parts[2] == "ro"};
  const bool target = out.target.starts_with('/') && fs::path(out.target).lexically_normal() != "/";
  if (target && !out.source.empty() && (parts.size() < 3 || out.read_only)) return out;
  return bad_request("--mounts " + std::string(text) +
                     ": expected SOURCE[:TARGET[:ro]], with an absolute TARGET other than /");
}

std::string node_name(std::int64_t number) { return "node-" + std::to_string(number); }

std::int64_t node_number(std::string_view name) {
  const std::int64_t number = parse_integer(name.substr(name.rfind('-') + 1)).value_or(0);
  return name == node_name(number) ? number : 0;
}

std::string clusters_directory() {
  const std::string chosen = variable("SKIFF_CLUSTERS");
  std::error_code ec;
  return fs::absolute(chosen.empty() ? default_data_dir() + "/clusters" : chosen, ec);
}

Result<LocalCluster> LocalCluster::named(const std::string& name) {
  if (!is_label(name)) {
    return Error{Code::bad_request, "\"" + name +
                                        "\" is not a valid cluster name; use at most 40 characters "
                                        "from a-z, 0-9 and -, such as dev-2"};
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
    return !own || !kubectl::is_current_cluster(kubeconfig, *own);
  });
  return found.size() == 1 ? std::optional(found.front()) : std::nullopt;
}

Result<Value> LocalCluster::read_kubeconfig() const {
  SKIFF_TRY(const std::string text, files::read(kubeconfig()));
  return api::parse_yaml(text);
}

std::string LocalCluster::context() const {
  return name_ == "default" ? "skiff" : "skiff-" + name_;
}

bool LocalCluster::exists() const { return ::access(file(kSettings).c_str(), F_OK) == 0; }

Result<LocalClusterSettings> LocalCluster::settings() const {
  auto text = files::read(file(kSettings));
  if (!text && text.error().code == Code::not_found) {
    return Error{Code::not_found,
                 "there is no cluster \"" + name_ + "\"; list clusters with skiff ls"};
  }
  if (!text) return text.error();
  auto document = api::parse_yaml(*text);
  if (!document) return annotate(document.error(), file(kSettings));
  const Value& v = *document;
  if (!v.has("registryPort") && !v.has("madeKubeconfig")) {
    return Error{Code::invalid, file(kSettings) + " was not written by skiff up"};
  }
  LocalClusterSettings s;
  s.nodes = v["nodes"].as_int(1);
  s.port = v["port"].as_int(6443);
  s.address = std::string(v["address"].as_string_or("127.0.0.1"));
  s.registry_port = v["registryPort"].as_int(s.registry_port);
  s.home = v["home"].as_string();
  s.user = v["user"].as_int();
  for (const auto& [key, list] : kLists) {
    for (const Value& item : v[key].items()) (s.*list).push_back(item.as_string());
  }
  const auto add = [&](const Value& c, const std::string& name) {
    s.contexts.push_back({c["kubeconfig"].as_string(), name, c["previousContext"].as_string(),
                          c["madeKubeconfig"].as_bool()});
  };
  if (!v["kubeconfig"].as_string().empty()) add(v, context());  // written by an earlier version
  for (const Value& c : v["contexts"].items()) add(c, c["name"].as_string());
  return s;
}

Result<void> LocalCluster::save(const LocalClusterSettings& s) const {
  Value contexts = Value::array();
  for (const AddedContext& c : s.contexts) {
    contexts.push_back(Value::object({{"kubeconfig", c.kubeconfig},
                                      {"name", c.name},
                                      {"previousContext", c.previous_context},
                                      {"madeKubeconfig", c.created_kubeconfig}}));
  }
  Value v = Value::object({{"nodes", s.nodes},
                           {"port", s.port},
                           {"registryPort", s.registry_port},
                           {"address", s.address},
                           {"home", s.home},
                           {"user", s.user},
                           {"contexts", std::move(contexts)}});
  for (const auto& [key, list] : kLists) {
    for (const std::string& item : s.*list) v.member(key).push_back(item);
  }
  return files::write_private(file(kSettings), api::to_yaml(v));
}

pid_t LocalCluster::supervisor() const {
  const int fd = ::open(file("lock").c_str(), O_RDWR | O_CLOEXEC);
  if (fd < 0) return 0;
  struct flock lock = whole_file_lock(F_WRLCK);
  const int r = ::fcntl(fd, F_GETLK, &lock);
  ::close(fd);
  return r == 0 && lock.l_type != F_UNLCK ? lock.l_pid : 0;
}

Result<void> LocalCluster::hold() const {
  const std::string path = file("lock");
  const int fd = ::open(path.c_str(), O_RDWR | O_CREAT | O_CLOEXEC, 0600);  // never closed
  if (fd < 0) return errno_error(errno, "failed to open " + path);
  struct flock lock = whole_file_lock(F_WRLCK);
  if (::fcntl(fd, F_SETLK, &lock) == 0) return {};
  return Error{Code::conflict, "the cluster \"" + name_ + "\" is already running"};
}

bool LocalCluster::paused() const {
  const pid_t pid = supervisor();
  const std::vector<pid_t> tree = pid == 0 ? std::vector<pid_t>() : process_tree(pid);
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
  std::ifstream in(file("ports"));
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
  if (const auto user = user_by_id(s.st_uid)) ::setenv("HOME", user->home.c_str(), 1);
  return {};
}

std::vector<pid_t> process_tree(pid_t pid) {
  std::vector<std::string> names;
  sys::real_system().list_directory("/proc", names, true);
  std::multimap<pid_t, pid_t> children;
  for (const std::string& name : names) {
    const pid_t child = std::atoi(name.c_str());
    if (child <= 0) continue;
    const auto fields = stat_fields(child);
    if (fields.size() == 2) children.emplace(std::atoi(fields[1].c_str()), child);
  }
  std::vector<pid_t> out = {pid};
  for (std::size_t i = 0; i < out.size(); ++i) {
    const auto [from, to] = children.equal_range(out[i]);
    for (auto it = from; it != to; ++it) out.push_back(it->second);
  }
  return out;
}

Result<void> signal_inside(const LocalCluster& cluster, int number) {
  const pid_t supervisor = cluster.supervisor();
  if (supervisor == 0) return cluster.require_running();
  std::set<pid_t> signaled;
  for (bool more = true; more;) {  // a process may have forked meanwhile
    more = false;
    const std::vector<pid_t> tree = process_tree(supervisor);
    for (std::size_t i = 1; i < tree.size(); ++i) {
      if (!signaled.insert(tree[i]).second) continue;
      more = true;
      if (::kill(tree[i], number) != 0 && errno != ESRCH) {
        return errno_error(errno, "failed to signal process " + std::to_string(tree[i]));
      }
    }
  }
  return {};
}

Result<ClusterLock> ClusterLock::acquire(const LocalCluster& cluster) {
  const std::string& directory = cluster.directory();
  constexpr int kTries = 1000;  // each time, another command has removed a directory
  for (int i = 0; i < kTries; ++i) {
    fs::path partial;
    for (const fs::path& part : fs::path(directory)) {
      partial /= part;
      if (::mkdir(partial.c_str(), 0700) != 0 && errno != EEXIST && errno != ENOENT) {
        return errno_error(errno, "failed to create " + partial.string());
      }
    }
    UniqueFd fd(::open(directory.c_str(), O_RDONLY | O_DIRECTORY | O_CLOEXEC));
    if (!fd && errno == ENOENT) continue;
    if (!fd) return errno_error(errno, "failed to open " + directory);
    while (::flock(fd.get(), LOCK_EX) != 0) {
      if (errno != EINTR) return errno_error(errno, "failed to lock " + directory);
    }
    struct stat locked {};
    struct stat named {};
    if (::fstat(fd.get(), &locked) == 0 && ::stat(directory.c_str(), &named) == 0 &&
        locked.st_ino == named.st_ino) {
      return ClusterLock(directory, std::move(fd));
    }
  }
  return errno_error(ENOENT, "failed to create " + directory);
}

ClusterLock::~ClusterLock() {
  if (!fd_ || ::rmdir(directory_.c_str()) != 0) return;
  // A directory with another name is one that the user has chosen.
  const fs::path clusters = fs::path(directory_).parent_path();
  if (!clusters.string().ends_with("/skiff/clusters")) return;
  ::rmdir(clusters.c_str());
  ::rmdir(clusters.parent_path().c_str());
}

Result<void> check_directory_is_unused(const LocalCluster& cluster) {
  std::error_code ec;
  for (const auto& entry : fs::directory_iterator(cluster.directory(), ec)) {
    if (entry.path().filename() == kSettings + std::string(".new"))
      continue;  // left by an interrupted save()
    return Error{Code::conflict, "failed to create the cluster \"" + cluster.name() + "\": " +
                                     cluster.directory() + " is not empty; choose another name"};
  }
  return {};
}

Result<void> remove_cluster(const LocalCluster& cluster) {
  std::vector<std::string> paths;
  std::error_code ec;
  for (const auto& entry : fs::directory_iterator(cluster.directory(), ec)) {
    if (entry.path().filename() != kSettings) paths.push_back(entry.path());
  }
  if (ec) return errno_error(ec.value(), "failed to read " + cluster.directory());
  for (const std::string& path : paths) SKIFF_CHECK(remove_cluster_files(path));
  return remove_cluster_files(cluster.file(kSettings));
}

// Finds the node's process by its --node-name argument. Its parent is the node's init process.
Result<void> power_off(const LocalCluster& cluster, const std::string& node) {
  const std::string wanted = std::string("--node-name") + '\0' + node + '\0';
  const pid_t supervisor = cluster.supervisor();
  if (supervisor == 0) return cluster.require_running();
  for (const pid_t pid : process_tree(supervisor)) {
    std::string words;
    const std::string path = "/proc/" + std::to_string(pid) + "/cmdline";
    if (sys::real_system().read_file(path.c_str(), words) < 0) continue;
    const auto fields = stat_fields(pid);
    if (words.find(wanted) == std::string::npos || fields.size() < 2) continue;
    if (::kill(std::atoi(fields[1].c_str()), SIGKILL) == 0) return {};
    return errno_error(errno, "failed to stop " + node);
  }
  return Error{Code::not_found, node + " is not running in the cluster \"" + cluster.name() + "\""};
}

Result<void> check_port(const std::string& address, std::int64_t port) {
  sockaddr_in in{};
  in.sin_family = AF_INET;
  in.sin_port = htons(static_cast<std::uint16_t>(port));
  ::inet_pton(AF_INET, address.c_str(), &in.sin_addr);
  const UniqueFd fd(::socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0));
  // Match the supervisor's socket options, so that lingering connections do not block the port.
  const int on = 1;
  ::setsockopt(fd.get(), SOL_SOCKET, SO_REUSEADDR, &on, sizeof on);
  if (::bind(fd.get(), reinterpret_cast<sockaddr*>(&in), sizeof in) == 0 &&
      ::listen(fd.get(), 1) == 0) {
    return {};
  }
  const int error = errno;
  const std::string what = "failed to listen on " + address + ":" + std::to_string(port);
  if (error == EADDRINUSE) return Error{Code::conflict, what + ": the port is in use"};
  if (error == EACCES) return Error{Code::forbidden, what + ": only root can use this port"};
  return errno_error(error, what);
}

}  // namespace skiff::app
