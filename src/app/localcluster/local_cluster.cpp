#include "localcluster/local_cluster.hpp"

#include <arpa/inet.h>
#include <fcntl.h>
#include <netinet/in.h>
#include <sys/socket.h>
#include <unistd.h>

#include <cerrno>
#include <csignal>
#include <cstdlib>
#include <filesystem>

#include "options/options.hpp"
#include "skiff/api/value.hpp"
#include "skiff/base/files.hpp"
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

flock read_proc_file(short type) {
  flock lock{};
  lock.l_type = type;
  lock.l_whence = SEEK_SET;
  return lock;
}

}  // namespace

std::string clusters_directory() {
  const char* chosen = std::getenv("SKIFF_CLUSTERS");
  return chosen != nullptr && *chosen != '\0' ? chosen : default_data_dir() + "/clusters";
}

Result<LocalCluster> LocalCluster::named(const std::string& name) {
  if (!is_label(name)) {
    return Error{Code::bad_request, "\"" + name +
                                        "\" is not a valid cluster name; use at most 40 characters "
                                        "from a-z, 0-9 and -, such as dev-2"};
  }
  return LocalCluster(name, clusters_directory() + "/" + name);
}

LocalCluster LocalCluster::at(const std::string& directory) {
  return {fs::path(directory).filename().string(), directory};
}

std::vector<LocalCluster> LocalCluster::all() {
  std::vector<LocalCluster> out;
  std::error_code ec;
  for (const auto& entry : fs::directory_iterator(clusters_directory(), ec)) {
    LocalCluster cluster = at(entry.path().string());
    if (cluster.exists()) out.push_back(std::move(cluster));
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
  LocalClusterSettings s;
  s.nodes = v["nodes"].as_int(1);
  s.port = v["port"].as_int(6443);
  s.address = std::string(v["address"].as_string_or("127.0.0.1"));
  for (const Value& flag : v["serverFlags"].items()) s.server_flags.push_back(flag.as_string());
  const auto add = [&](const Value& c, const std::string& name) {
    s.contexts.push_back({c["kubeconfig"].as_string(), name, c["previousContext"].as_string(),
                          c["madeKubeconfig"].as_bool()});
  };
  if (!v["kubeconfig"].as_string().empty()) add(v, context());  // written by an earlier version
  for (const Value& c : v["contexts"].items()) add(c, c["name"].as_string());
  return s;
}

Result<void> LocalCluster::save(const LocalClusterSettings& s) const {
  Value flags = Value::array();
  for (const std::string& flag : s.server_flags) flags.push_back(flag);
  Value contexts = Value::array();
  for (const AddedContext& c : s.contexts) {
    contexts.push_back(Value::object({{"kubeconfig", c.kubeconfig},
                                      {"name", c.name},
                                      {"previousContext", c.previous_context},
                                      {"madeKubeconfig", c.created_kubeconfig}}));
  }
  const Value v = Value::object({{"nodes", s.nodes},
                                 {"port", s.port},
                                 {"address", s.address},
                                 {"serverFlags", std::move(flags)},
                                 {"contexts", std::move(contexts)}});
  return files::write_private(file(kSettings), api::to_yaml(v));
}

pid_t LocalCluster::supervisor() const {
  const int fd = ::open(file("lock").c_str(), O_RDWR | O_CLOEXEC);
  if (fd < 0) return 0;
  flock lock = read_proc_file(F_WRLCK);
  const int r = ::fcntl(fd, F_GETLK, &lock);
  ::close(fd);
  return r == 0 && lock.l_type != F_UNLCK ? lock.l_pid : 0;
}

Result<void> LocalCluster::hold() const {
  const std::string path = file("lock");
  const int fd = ::open(path.c_str(), O_RDWR | O_CREAT | O_CLOEXEC, 0600);  // never closed
  if (fd < 0) return errno_error(errno, "failed to open " + path);
  flock lock = read_proc_file(F_WRLCK);
  if (::fcntl(fd, F_SETLK, &lock) == 0) return {};
  return Error{Code::conflict, "the cluster \"" + name_ + "\" is already running"};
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

// Finds the node's process by its --node-name argument. Its parent is the node's init process.
Result<void> power_off(const LocalCluster& cluster, const std::string& node) {
  const std::string wanted = std::string("--node-name") + '\0' + node + '\0';
  for (const pid_t pid : process_tree(cluster.supervisor())) {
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

bool is_stopped(pid_t pid) {
  const auto fields = stat_fields(pid);
  return !fields.empty() && fields[0] == "T";
}

std::int64_t free_port(const std::string& address, std::int64_t port) {
  constexpr std::int64_t kTries = 1000;
  for (std::int64_t p = port; p <= std::min<std::int64_t>(port + kTries, 65535); ++p) {
    sockaddr_in in{};
    in.sin_family = AF_INET;
    in.sin_port = htons(static_cast<std::uint16_t>(p));
    ::inet_pton(AF_INET, address.c_str(), &in.sin_addr);
    const int fd = ::socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
    // Match the supervisor's socket options, so that lingering connections do not block the port.
    const int on = 1;
    ::setsockopt(fd, SOL_SOCKET, SO_REUSEADDR, &on, sizeof on);
    const bool free =
        ::bind(fd, reinterpret_cast<sockaddr*>(&in), sizeof in) == 0 && ::listen(fd, 1) == 0;
    ::close(fd);
    if (free) return p;
  }
  return 0;
}

}  // namespace skiff::app
