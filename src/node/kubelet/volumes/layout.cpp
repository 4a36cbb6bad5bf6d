#include "volumes/layout.hpp"

#include <fcntl.h>
#include <sys/mount.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <climits>
#include <filesystem>

#include "skiff/api/pod_resources.hpp"
#include "skiff/api/quantity.hpp"
#include "skiff/lib/base/c_string.hpp"
#include "skiff/lib/base/text.hpp"
#include "skiff/lib/linux/system.hpp"
#include "spec/resources.hpp"

namespace skiff::kubelet {
namespace {

namespace fs = std::filesystem;

// The size is the least of the pod's memory limit, sizeLimit and the node's allocatable memory.
std::string tmpfs_options(corev1::Pod pod, corev1::EmptyDirVolumeSource source,
                          const std::string& allocatable) {
  std::int64_t size = pod_resources(pod).memory_limit_bytes;
  for (const std::string_view text :
       {source.size_limit().as_string().view(), std::string_view(allocatable)}) {
    const auto limit = api::Quantity::parse(text);
    if (limit && limit->value() > 0 && (size <= 0 || limit->value() < size)) size = limit->value();
  }
  return size > 0 ? fmt::format("size={}", size) : "";
}

// `medium` is "HugePages-2Mi", or "HugePages" for a pod that asks for pages of one size.
Result<std::string> hugetlbfs_options(corev1::Pod pod, std::string_view medium) {
  constexpr std::string_view kResource = "hugepages-";
  next_token(medium, '-');
  const auto wanted = api::Quantity::parse(medium);
  std::vector<std::string> candidates;
  for (const auto& [name, amount] : api::pod_requests(pod.json())) {
    if (!name.starts_with(kResource)) continue;
    const std::string size = name.substr(kResource.size());
    const auto page = api::Quantity::parse(size);
    if (!page || (!medium.empty() && (!wanted || *wanted != *page))) continue;
    candidates.push_back(
        fmt::format("mode=0777,pagesize={},size={}", page->value(), amount.value()));
  }
  if (candidates.size() == 1) return candidates.front();
  return invalid(
      "the pod must request huge pages of the medium's size, such as hugepages-2Mi: 100Mi");
}

// Leaves an existing directory unchanged. A new one appears only once it has its mode and group.
Result<void> make_directory_once(const std::string& path, int mode, std::int64_t group) {
  std::error_code ec;
  if (!fs::exists(path, ec) && !ec) {
    const std::string staged = path + ".new";  // volume names have no dots
    SKIFF_CHECK(make_directory(staged, mode, group));
    fs::rename(staged, path, ec);
  }
  if (ec) return errno_error(ec.value(), "mkdir " + path);
  return {};
}

const char* plugin_name(VolumeType type) {
  switch (type) {
    case VolumeType::empty_dir:
      return "empty-dir";
    case VolumeType::config_map:
      return "configmap";
    case VolumeType::secret:
      return "secret";
    case VolumeType::downward_api:
      return "downward-api";
    case VolumeType::projected:
      return "projected";
    case VolumeType::nfs:
      return "nfs";
    case VolumeType::local:
      return "local-volume";
    default:
      ensure_failed("the volume type has no directory", __FILE__, __LINE__);
  }
}

}  // namespace

VolumeType volume_type(corev1::Volume volume) {
  if (volume.has_projected()) return VolumeType::projected;
  if (volume.has_config_map()) return VolumeType::config_map;
  if (volume.has_secret()) return VolumeType::secret;
  if (volume.has_downward_api()) return VolumeType::downward_api;
  if (volume.has_host_path()) return VolumeType::host_path;
  if (volume.has_persistent_volume_claim() || volume.has_ephemeral()) return VolumeType::claim;
  if (volume.has_csi()) return VolumeType::csi;
  if (volume.has_image()) return VolumeType::image;
  if (volume.has_nfs()) return VolumeType::nfs;
  if (volume.has_empty_dir() || source_field_name(volume).empty()) return VolumeType::empty_dir;
  return VolumeType::unsupported;
}

std::string source_field_name(api::View source) {
  for (const auto& [name, value] : source.json().members()) {
    const bool is_source = name != "capacity" && name != "claimRef" && name != "nodeAffinity";
    if (value.is_object() && is_source) return std::string(name);
  }
  return "";
}

std::string volume_directory(const std::string& root, const std::string& uid, VolumeType type) {
  return root + "/pods/" + uid + "/volumes/kubernetes.io~" + plugin_name(type) + "/";
}

VolumeUse::VolumeUse(corev1::Pod pod) {
  for (const auto containers : api::container_lists(pod.spec())) add(containers);
}

void VolumeUse::add(api::ListView<corev1::Container> containers) {
  for (const corev1::Container container : containers) {
    for (const auto mount : container.volume_mounts()) mounts.insert(mount.name());
    for (const auto device : container.volume_devices()) devices.insert(device.name());
  }
}

std::int64_t fs_group_of(corev1::Pod pod) {
  const auto context = pod.spec().security_context();
  return context.has_fs_group() ? context.fs_group() : -1;
}

bool always_applies_fs_group(corev1::Pod pod) {
  return pod.spec().security_context().fs_group_change_policy() !=
         corev1::PodFSGroupChangePolicy::kOnRootMismatch;
}

Result<std::string> checked_path(std::string_view path, std::string_view what) {
  SKIFF_CHECK(CString::from(path, what));
  const bool absolute = path.starts_with('/');
  std::string out;        // each component with a slash before it
  std::size_t names = 0;  // the components that a ".." can remove
  for (std::string_view rest = path; !rest.empty();) {
    const std::string_view name = next_token(rest, '/');
    if (name.empty() || name == ".") continue;
    if (name == ".." && names > 0) {
      out.erase(out.rfind('/'));
      --names;
    } else if (name != ".." || !absolute) {
      out.append("/").append(name);
      names += name == ".." ? 0 : 1;
    }
  }
  if (!absolute) out.erase(0, 1);
  if (out.empty() && !path.empty()) out = absolute ? "/" : ".";
  if (out.size() < PATH_MAX) return out;
  return invalid(fmt::format("{} is longer than {} bytes", what, PATH_MAX - 1));
}

Result<void> link_volume(const std::string& path, const std::string& directory) {
  if (path.starts_with(directory)) return {};
  std::error_code ec;
  fs::create_directories(directory, ec);
  if (!ec) fs::create_directory_symlink(path, directory / fs::path(path).filename(), ec);
  if (!ec || ec == std::errc::file_exists) return {};
  return errno_error(ec.value(), "failed to create a symlink in " + directory);
}

Result<void> make_directories(const std::string& path) {
  std::error_code ec;
  fs::create_directories(path, ec);
  return ec ? Result<void>(errno_error(ec.value(), "mkdir " + path)) : Result<void>();
}

Result<void> make_directory(const std::string& path, int mode, std::int64_t group) {
  SKIFF_CHECK(make_directories(path));
  if (group >= 0) {
    mode |= S_ISGID | 0070;
    if (::chown(path.c_str(), static_cast<uid_t>(-1), static_cast<gid_t>(group)) != 0) {
      return errno_error(errno, "chown " + path);
    }
  }
  if (::chmod(path.c_str(), static_cast<mode_t>(mode)) != 0)
    return errno_error(errno, "chmod " + path);
  return {};
}

Result<void> make_empty_dir(const std::string& path, corev1::Pod pod,
                            corev1::EmptyDirVolumeSource source,
                            const std::string& allocatable_memory) {
  const auto& medium = source.medium();
  const int mode = medium == "Memory" ? 01777 : 0777;
  // Containers may change the mode and the group later.
  SKIFF_CHECK(make_directory_once(path, mode, fs_group_of(pod)));
  if (medium.empty() || is_mounted(path)) return {};
  const bool huge = medium.starts_with("HugePages");
  if (!huge && medium != "Memory") return invalid("unknown storage medium \"" + medium + '"');
  SKIFF_TRY(const std::string options,
            huge ? hugetlbfs_options(pod, medium) : tmpfs_options(pod, source, allocatable_memory));
  const std::string type = huge ? "hugetlbfs" : "tmpfs";
  const auto mount_with = [&](const std::string& all) {
    return ::mount(type.c_str(), path.c_str(), type.c_str(), 0, all.c_str()) == 0;
  };
  // noswap needs Linux 6.4, and is refused in a user namespace.
  if ((huge || !mount_with("noswap," + options)) && !mount_with(options)) {
    return errno_error(errno, "mount " + type + " on " + path);
  }
  return make_directory(path, mode, fs_group_of(pod));
}

Result<void> ensure_host_path(corev1::HostPathVolumeSource source) {
  using Type = corev1::HostPathType;
  SKIFF_TRY(const CString path, CString::from(source.path(), "the hostPath"));
  const Type type = source.type();
  if (type.empty()) return {};
  struct stat st {};
  const bool exists = ::stat(path.c_str(), &st) == 0;
  if (type == Type::kDirectoryOrCreate && !exists) return make_directory(path.str(), 0755, -1);
  if (type == Type::kFileOrCreate && !exists) {
    const int fd = ::open(path.c_str(), O_CREAT | O_WRONLY | O_CLOEXEC, 0644);
    if (fd < 0) return errno_error(errno, "create " + path.str());
    ::close(fd);
    return {};
  }
  const struct {
    Type::Constant type;
    const char* what;
    mode_t format;
  } kinds[] = {{Type::kDirectory, "directory", S_IFDIR},
               {Type::kDirectoryOrCreate, "directory", S_IFDIR},
               {Type::kFile, "file", S_IFREG},
               {Type::kFileOrCreate, "file", S_IFREG},
               {Type::kSocket, "socket file", S_IFSOCK},
               {Type::kCharDevice, "character device", S_IFCHR},
               {Type::kBlockDevice, "block device", S_IFBLK}};
  for (const auto& kind : kinds) {
    if (type == kind.type && (!exists || (st.st_mode & S_IFMT) != kind.format)) {
      return invalid("hostPath type check failed: " + path.str() + " is not a " + kind.what);
    }
  }
  return {};
}

namespace {

// Resolves symlinks as the mount table does, but not in the last component, which may be a hung
// mount.
std::string real_path(const std::string& path) {
  std::error_code ec;
  const std::filesystem::path given(path);
  return (std::filesystem::weakly_canonical(given.parent_path(), ec) / given.filename()).string();
}

}  // namespace

std::vector<std::string> mounts_at(const std::string& path) {
  std::vector<std::string> out;
  std::string text;
  if (sys::real_system().read_file("/proc/self/mountinfo", text, 64 << 20) < 0) return out;
  const std::string real = real_path(path);
  for (sys::MountEntry& mount : sys::parse_mountinfo(text)) {
    const std::string& point = mount.mount_point;
    if (point == real || point.starts_with(real + "/")) out.push_back(std::move(mount.mount_point));
  }
  return out;
}

bool is_mounted(const std::string& path) {
  const std::vector<std::string> points = mounts_at(path);
  return std::ranges::find(points, real_path(path)) != points.end();
}

Result<void> check_nothing_mounted(const std::string& path) {
  const std::vector<std::string> points = mounts_at(path);
  if (points.empty()) return {};
  return Error{Code::conflict, "a file system is still mounted on " + points.front()};
}

}  // namespace skiff::kubelet
