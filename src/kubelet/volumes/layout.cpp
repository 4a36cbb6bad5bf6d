#include "volumes/layout.hpp"

#include <fcntl.h>
#include <sys/mount.h>
#include <sys/stat.h>
#include <unistd.h>

#include <filesystem>

#include "pod/resources.hpp"
#include "skiff/api/pod_resources.hpp"
#include "skiff/api/quantity.hpp"
#include "skiff/api/views/core.hpp"
#include "skiff/base/text.hpp"
#include "volumes/mount_points.hpp"

namespace skiff::kubelet {
namespace {

namespace fs = std::filesystem;

// The size is the pod's memory limit, or sizeLimit if that is smaller.
std::string tmpfs_options(const Value& pod, const Value& source) {
  std::int64_t size = pod_resources(pod).memory_limit_bytes;
  const auto limit = api::Quantity::parse(source["sizeLimit"].as_string_or("0"));
  if (limit && limit->value() > 0 && (size <= 0 || limit->value() < size)) size = limit->value();
  return size > 0 ? "mode=0777,size=" + std::to_string(size) : "mode=0777";
}

// `medium` is "HugePages-2Mi", or "HugePages" for a pod that asks for pages of one size.
Result<std::string> hugetlbfs_options(const Value& pod, std::string_view medium) {
  constexpr std::string_view kResource = "hugepages-";
  next_token(medium, '-');
  std::vector<std::string> fitting;
  for (const auto& [name, amount] : api::pod_requests(pod)) {
    if (!name.starts_with(kResource)) continue;
    const std::string size = name.substr(kResource.size());
    const auto page = api::Quantity::parse(size);
    if (!page || (!medium.empty() && medium != size)) continue;
    fitting.push_back("mode=0777,pagesize=" + std::to_string(page->value()) +
                      ",size=" + std::to_string(amount.value()));
  }
  if (fitting.size() == 1) return fitting.front();
  return invalid(
      "the pod must request huge pages of the medium's size, such as hugepages-2Mi: 100Mi");
}

}  // namespace

std::string volume_directory(const std::string& root, const std::string& uid,
                             std::string_view type) {
  constexpr std::pair<std::string_view, std::string_view> kPlugins[] = {
      {"", "empty-dir"},
      {"emptyDir", "empty-dir"},
      {"configMap", "configmap"},
      {"downwardAPI", "downward-api"},
      {"local", "local-volume"}};
  std::string_view plugin = type;
  for (const auto& [field, name] : kPlugins) {
    if (field == type) plugin = name;
  }
  return root + "/pods/" + uid + "/volumes/kubernetes.io~" + std::string(plugin) + "/";
}

bool is_unused_storage(const Value& pod, const Value& volume) {
  const api::corev1::Volume v(volume);
  if (!v.has_persistent_volume_claim() && !v.has_ephemeral() && !v.has_csi()) return false;
  const auto used_in = [&](const auto& containers) {
    for (const auto c : containers) {
      if (find_named(c.volume_mounts().json(), v.name()) != nullptr) return true;
      if (find_named(c.volume_devices().json(), v.name()) != nullptr) return true;
    }
    return false;
  };
  const auto spec = api::corev1::Pod(pod).spec();
  return !used_in(spec.containers()) && !used_in(spec.init_containers()) &&
         !used_in(spec.ephemeral_containers());
}

std::int64_t fs_group_of(const Value& pod) {
  const auto context = api::corev1::Pod(pod).spec().security_context();
  return context.has_fs_group() ? context.fs_group() : -1;
}

Result<void> link_volume(const std::string& path, const std::string& directory) {
  if (path.starts_with(directory)) return {};
  std::error_code ec;
  fs::create_directories(directory, ec);
  if (!ec) fs::create_directory_symlink(path, directory / fs::path(path).filename(), ec);
  if (!ec || ec == std::errc::file_exists) return {};
  return errno_error(ec.value(), "failed to create a symlink in " + directory);
}

Result<void> make_directory(const std::string& path, int mode, std::int64_t group) {
  std::error_code ec;
  fs::create_directories(path, ec);
  if (ec) return errno_error(ec.value(), "mkdir " + path);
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

Result<void> make_empty_dir(const std::string& path, const Value& pod, const Value& source) {
  const std::string& medium = source["medium"].as_string();
  const int mode = medium == "Memory" ? 01777 : 0777;
  SKIFF_CHECK(make_directory(path, mode, fs_group_of(pod)));
  if (medium.empty() || is_mounted(path)) return {};
  const bool huge = medium.starts_with("HugePages");
  if (!huge && medium != "Memory") return invalid("unknown storage medium \"" + medium + '"');
  SKIFF_TRY(const std::string options,
            huge ? hugetlbfs_options(pod, medium) : tmpfs_options(pod, source));
  const std::string type = huge ? "hugetlbfs" : "tmpfs";
  if (::mount(type.c_str(), path.c_str(), type.c_str(), MS_NOSUID | MS_NODEV, options.c_str()) !=
      0) {
    return errno_error(errno, "mount " + type + " on " + path);
  }
  return make_directory(path, mode, fs_group_of(pod));
}

Result<void> check_host_path(const std::string& path, const std::string& type) {
  if (type.empty()) return {};
  struct stat st {};
  const bool exists = ::stat(path.c_str(), &st) == 0;
  if (type == "DirectoryOrCreate" && !exists) return make_directory(path, 0755, -1);
  if (type == "FileOrCreate" && !exists) {
    const int fd = ::open(path.c_str(), O_CREAT | O_WRONLY | O_CLOEXEC, 0644);
    if (fd < 0) return errno_error(errno, "create " + path);
    ::close(fd);
    return {};
  }
  const struct {
    const char* type;
    const char* what;
    mode_t format;
  } kinds[] = {{"Directory", "directory", S_IFDIR},
               {"DirectoryOrCreate", "directory", S_IFDIR},
               {"File", "file", S_IFREG},
               {"FileOrCreate", "file", S_IFREG},
               {"Socket", "socket file", S_IFSOCK},
               {"CharDevice", "character device", S_IFCHR},
               {"BlockDevice", "block device", S_IFBLK}};
  for (const auto& kind : kinds) {
    if (type == kind.type && (!exists || (st.st_mode & S_IFMT) != kind.format)) {
      return invalid("hostPath type check failed: " + path + " is not a " + kind.what);
    }
  }
  return {};
}

}  // namespace skiff::kubelet
