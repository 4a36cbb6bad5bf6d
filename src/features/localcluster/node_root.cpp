#include "node_root.hpp"

#include <fcntl.h>
#include <sys/mount.h>
#include <sys/stat.h>

#include <filesystem>
#include <fstream>

#include "skiff/base/files.hpp"
#include "skiff/linux/system.hpp"
#include "skiff/localcluster/namespace_init.hpp"
#include "skiff/pki/keys.hpp"

namespace skiff::localcluster {
namespace {

namespace fs = std::filesystem;

// What the node's helper programs, such as mount.nfs and credential providers, and its TLS clients
// need from the host.
constexpr const char* kSystemPaths[] = {"/usr",
                                        "/bin",
                                        "/sbin",
                                        "/lib",
                                        "/lib32",
                                        "/lib64",
                                        "/nix",
                                        "/etc/alternatives",
                                        "/etc/ssl",
                                        "/etc/pki",
                                        "/etc/ca-certificates",
                                        "/var/lib/ca-certificates",
                                        "/etc/selinux",
                                        "/etc/cdi",
                                        "/etc/skiff"};
constexpr const char* kCopiedFiles[] = {"/etc/passwd",      "/etc/group",     "/etc/os-release",
                                        "/etc/ld.so.cache", "/etc/localtime", "/etc/services",
                                        "/etc/protocols",   "/etc/netconfig"};

// Returns where the host's `path` is once the root has changed, or "" if it does not exist.
std::string existing_source(const std::string& path) {
  std::error_code ec;
  return fs::exists(path, ec) ? cli::path_on_node(path) : "";
}

Result<void> bind_into_node(const cli::NodeMount& mount) {
  std::error_code ec;
  const fs::path target = mount.target;
  if (fs::is_directory(mount.source, ec)) {
    fs::create_directories(target, ec);
  } else if (!fs::exists(target, ec)) {
    fs::create_directories(target.parent_path(), ec);
    std::ofstream(target).close();
  }
  sys::System& system = sys::real_system();
  int r = system.mount(mount.source.c_str(), target.c_str(), nullptr, MS_BIND | MS_REC, nullptr);
  if (r >= 0 && mount.read_only) {
    mount_attr attributes{};
    attributes.attr_set = MOUNT_ATTR_RDONLY;
    r = system.mount_setattr(AT_FDCWD, target.c_str(), AT_RECURSIVE, attributes);
  }
  return r < 0 ? errno_error(-r, "failed to mount " + mount.target) : Result<void>();
}

// In mount order, with sources resolved: a symbolic link would later resolve in the node's root.
Result<std::vector<cli::NodeMount>> plan_mounts(const cli::LocalCluster& cluster) {
  SKIFF_TRY(const cli::LocalClusterSettings settings, cluster.settings());
  std::vector<cli::NodeMount> out;
  const auto share = [&](const std::string& path, bool read_only) {
    const std::string source = existing_source(path);
    if (!source.empty() && source != cli::path_on_node("/"))
      out.push_back({source, path, read_only});
  };
  for (const char* path : kSystemPaths) share(path, true);
  for (const char* path : {"/dev", "/sys"}) share(path, false);
  std::error_code ec;
  const std::string real_home = fs::canonical(settings.home, ec);
  share(settings.home, false);
  if (real_home != settings.home) share(real_home, false);
  for (const std::string& text : settings.mounts) {
    SKIFF_TRY(cli::NodeMount mount, cli::NodeMount::parse(text));
    mount.source = existing_source(mount.source);
    if (mount.source.empty()) return bad_request("--mounts " + text + ": the source is missing");
    out.push_back(std::move(mount));
  }
  share(cluster.directory(), false);
  return out;
}

// The contents of the node's /etc, by path.
std::map<std::string, std::string> plan_etc(const cli::LocalCluster& cluster,
                                            const std::string& node) {
  std::map<std::string, std::string> out;
  for (const char* path : kCopiedFiles) {
    if (auto text = files::read(path)) out[path] = std::move(*text);
  }
  const auto hosts = files::read("/etc/hosts");
  out["/etc/hosts"] = (hosts ? *hosts : "127.0.0.1 localhost") + "\n" + kHostAddress + " " +
                      kHostName + "\n" + kHostLoopbackAddress + " " + kHostLoopbackName + "\n" +
                      machine_address(static_cast<int>(cli::node_number(node))) + " " + node + "\n";
  out["/etc/hostname"] = node + "\n";
  out["/etc/machine-id"] = pki::sha256_hex(cluster.file(node)).substr(0, 32) + "\n";
  out["/etc/resolv.conf"] = "nameserver " + std::string(kBridgeAddress) + "\n";
  return out;
}

Result<void> change_root(const std::string& root) {
  std::error_code ec;
  fs::create_directories(root + cli::kHostRoot, ec);
  sys::System& system = sys::real_system();
  int r = system.mount(root.c_str(), root.c_str(), nullptr, MS_BIND, nullptr);
  if (r >= 0) r = system.pivot_root(root.c_str(), (root + cli::kHostRoot).c_str());
  if (r >= 0) r = system.change_directory("/");
  if (r < 0) return errno_error(-r, "failed to change the root to " + root);
  for (const char* path : {"/etc", "/proc", "/run", "/tmp", "/var/lib", "/var/log", "/var/tmp"}) {
    fs::create_directories(path, ec);
    if (ec) return errno_error(ec.value(), "failed to create " + root + path);
  }
  for (const char* path : {"/tmp", "/var/tmp"}) ::chmod(path, 01777);
  fs::create_directory_symlink("../run", "/var/run", ec);  // exists after the first start
  r = system.mount("proc", "/proc", "proc", MS_NOSUID | MS_NODEV | MS_NOEXEC, nullptr);
  if (r < 0) return errno_error(-r, "failed to mount /proc");
  r = system.mount("tmpfs", "/run", "tmpfs", MS_NOSUID | MS_NODEV, "mode=755");
  return r < 0 ? errno_error(-r, "failed to mount /run") : Result<void>();
}

}  // namespace

Result<void> enter_node_root(const cli::LocalCluster& cluster, const std::string& node) {
  SKIFF_TRY(const auto mounts, plan_mounts(cluster));
  const auto etc = plan_etc(cluster, node);
  SKIFF_CHECK(change_root(cluster.file(node) + "/root"));
  for (const auto& [path, text] : etc) {
    if (!(std::ofstream(path) << text << std::flush))
      return errno_error(errno, "failed to write " + path);
  }
  for (const cli::NodeMount& mount : mounts) SKIFF_CHECK(bind_into_node(mount));
  return {};
}

}  // namespace skiff::localcluster
