// Resolves the host paths of volume mounts and devices.
#include <fcntl.h>
#include <linux/openat2.h>
#include <sys/stat.h>
#include <sys/sysmacros.h>
#include <unistd.h>

#include <cerrno>
#include <filesystem>
#include <map>

#include "cri/files.hpp"
#include "skiff/lib/base/files.hpp"
#include "skiff/lib/base/text.hpp"
#include "skiff/lib/base/unique_fd.hpp"

namespace skiff::runtime {
namespace {

constexpr std::uint64_t resolve_beneath = RESOLVE_BENEATH | RESOLVE_NO_MAGICLINKS;

int open_inside(int root, const std::string& path) {
  return sys::real_system().open_at(root, path.c_str(), O_PATH, 0, resolve_beneath);
}

// Opens `path` inside `root`, making missing directories with the volume's own mode.
int open_or_create(int root, const std::string& path, mode_t mode) {
  int fd = open_inside(root, path);
  if (fd != -ENOENT) return fd;
  auto slash = path.rfind('/');
  std::string name = slash == std::string::npos ? path : path.substr(slash + 1);
  UniqueFd parent(slash == std::string::npos ? ::fcntl(root, F_DUPFD_CLOEXEC, 3)
                                             : open_or_create(root, path.substr(0, slash), mode));
  if (!parent) return -ENOENT;
  int r = sys::real_system().make_directory_at(parent.get(), name.c_str(), mode);
  if (r < 0 && r != -EEXIST) return r;
  if (r == 0) {  // undo the umask for non-root pods
    const UniqueFd created(
        ::openat(parent.get(), name.c_str(), O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC));
    if (!created || ::fchmod(created.get(), mode) != 0) return -errno;
  }
  return open_inside(root, path);
}

Result<std::string> resolve_sub_path(const Mount& m) {
  auto failed = [&m](int error) {
    return make_error(
        Code::invalid, kInvalidSubPath,
        "failed to prepare subPath for volumeMount \"" + m.container_path + "\": subPath \"" +
            m.sub_path +
            "\": " + (error == -EXDEV ? "the path escapes the volume" : sys::error_text(error)));
  };
  std::string sub = m.sub_path;
  while (sub.ends_with('/')) sub.pop_back();
  UniqueFd root(::open(m.host_path.c_str(), O_PATH | O_CLOEXEC));
  if (!root) return errno_error(errno, "volume " + m.host_path);
  struct stat st;
  mode_t mode = ::fstat(root.get(), &st) == 0 ? st.st_mode & 03777U : 0750U;
  int opened = open_or_create(root.get(), sub, mode);
  if (opened < 0) return failed(opened);
  UniqueFd fd(opened);
  std::string canonical;
  int r = sys::real_system().read_link(AT_FDCWD, fmt::format("/proc/self/fd/{}", fd.get()).c_str(),
                                       canonical);
  if (r < 0) return failed(r);
  return canonical;
}

using MountTable = std::map<std::string, sys::MountEntry>;  // the topmost at each mount point

Result<MountTable> read_mount_table() {
  SKIFF_TRY(const std::string text, files::read("/proc/self/mountinfo", 16U << 20U));
  MountTable table;
  for (const sys::MountEntry& entry : sys::parse_mountinfo(text)) table[entry.mount_point] = entry;
  return table;
}

// The mount that `source` is on must be shared. To only receive mounts, it may also be a slave.
Result<void> check_propagation(const MountTable& table, const std::string& source,
                               Propagation propagation) {
  std::error_code ec;
  const std::string path = std::filesystem::canonical(source, ec);
  if (ec) return errno_error(ec.value(), "volume " + source);
  std::filesystem::path point = path;
  while (!table.contains(point) && point.has_relative_path()) point = point.parent_path();
  const sys::MountEntry best = table.contains(point) ? table.at(point) : sys::MountEntry();
  const bool only_receives = propagation == Propagation::host_to_container;
  if (best.shared || (only_receives && best.slave)) return {};
  return invalid(fmt::format(R"(path "{0}" is mounted on "{1}" but it is not a shared {2}mount; )"
                             "on the node, run: mount --make-rshared {1}",
                             path, best.mount_point, only_receives ? "or slave " : ""));
}

HostDevice from_stat(const struct stat& st, std::string path) {
  HostDevice d;
  d.path = std::move(path);
  d.type = S_ISBLK(st.st_mode) ? 'b' : 'c';
  d.major = major(st.st_rdev);
  d.minor = minor(st.st_rdev);
  d.mode = st.st_mode & 07777U;
  d.uid = st.st_uid;
  d.gid = st.st_gid;
  return d;
}

// Omits the per-container ones, such as /dev/pts.
void collect_devices(const std::string& directory, int depth, std::vector<HostDevice>& out) {
  for (const std::string& name : files::list_or_empty(directory)) {
    if (name == "pts" || name == "shm" || name == "fd" || name == "mqueue" || name == "console" ||
        name == ".lxc" || name == ".lxd-mounts" || name == ".udev") {
      continue;
    }
    std::string path = directory + "/" + name;
    struct stat st;
    if (::lstat(path.c_str(), &st) != 0) continue;
    constexpr int max_depth = 4;
    if (S_ISDIR(st.st_mode) && depth < max_depth) collect_devices(path, depth + 1, out);
    if (S_ISBLK(st.st_mode) || S_ISCHR(st.st_mode)) out.push_back(from_stat(st, path));
  }
}

// A directory stands for the devices below it.
Result<std::vector<HostDevice>> find_devices(const Device& device) {
  struct stat st;
  if (::stat(device.host_path.c_str(), &st) != 0) {
    return errno_error(errno, "device " + device.host_path);
  }
  std::vector<HostDevice> out;
  if (S_ISDIR(st.st_mode)) {
    collect_devices(device.host_path, 0, out);
  } else if (S_ISBLK(st.st_mode) || S_ISCHR(st.st_mode)) {
    out.push_back(from_stat(st, device.host_path));
  } else {
    return Error{Code::invalid, device.host_path + " is not a device node"};
  }
  for (HostDevice& d : out) {
    if (!device.container_path.empty())
      d.path.replace(0, device.host_path.size(), device.container_path);
    d.access = device.permissions;
  }
  return out;
}

}  // namespace

Result<std::vector<Mount>> resolve_mounts(const std::vector<Mount>& mounts,
                                          std::vector<std::string>& canonical) {
  std::vector<Mount> out = mounts;
  for (auto& m : out) {
    m.container_path = (std::filesystem::path("/") / m.container_path).lexically_normal();
    while (m.container_path.size() > 1 && m.container_path.ends_with('/')) {
      m.container_path.pop_back();
    }
    if (!m.sub_path.empty()) {
      SKIFF_TRY(m.host_path, resolve_sub_path(m));
      canonical.push_back(m.host_path);
    } else if (::access(m.host_path.c_str(), F_OK) != 0) {
      // Create missing paths like other CRI runtimes. The kubelet has checked those that must
      // exist.
      SKIFF_CHECK(make_directories(m.host_path));
    }
  }
  const auto propagates = [](const Mount& m) { return m.propagation != Propagation::none; };
  if (std::ranges::none_of(out, propagates)) return out;
  SKIFF_TRY(const MountTable table, read_mount_table());
  for (const Mount& m : out) {
    if (propagates(m)) SKIFF_CHECK(check_propagation(table, m.host_path, m.propagation));
  }
  return out;
}

Result<HostPaths> resolve_host_paths(const std::vector<Mount>& mounts,
                                     const std::vector<Device>& devices, bool privileged) {
  HostPaths out;
  SKIFF_TRY(out.mounts, resolve_mounts(mounts, out.canonical_sources));
  if (privileged) collect_devices("/dev", 0, out.devices);
  for (const auto& d : devices) {
    SKIFF_TRY(auto all, find_devices(d));
    for (HostDevice& found : all) {
      std::erase_if(out.devices, [&](const HostDevice& other) { return other.path == found.path; });
      out.devices.push_back(std::move(found));
    }
  }
  return out;
}

}  // namespace skiff::runtime
