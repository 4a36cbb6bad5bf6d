#include "pod/log_files.hpp"

#include <fnmatch.h>

#include <filesystem>

#include "common/node_usage.hpp"
#include "skiff/lib/base/log.hpp"
#include "skiff/lib/linux/file_tree.hpp"
#include "skiff/node/kubelet/pod_logs.hpp"

namespace skiff::kubelet {
namespace {

namespace fs = std::filesystem;

constexpr std::size_t kMaxFileName = 255;

std::string log_records_directory(const std::string& root_dir) { return root_dir + "/pod-logs"; }

// Returns /var/log/containers for /var/log/pods.
fs::path container_links_directory(const fs::path& pods_dir) {
  return pods_dir.parent_path() / "containers";
}

Result<void> make_symlink(const fs::path& target, const fs::path& link) {
  std::error_code ec;
  fs::create_directories(link.parent_path(), ec);
  if (!ec) fs::create_symlink(target, link, ec);
  if (!ec || ec == std::errc::file_exists) return {};
  return errno_error(ec.value(), "failed to create the symlink " + link.string());
}

void remove_links_to(const fs::path& pods_dir, const std::string& prefix) {
  std::error_code ec;
  for (const auto& link : fs::directory_iterator(container_links_directory(pods_dir), ec)) {
    if (fs::read_symlink(link, ec).string().starts_with(prefix)) fs::remove(link, ec);
  }
}

}  // namespace

Result<void> create_pod_logs(const Options& options, const std::string& name) {
  const fs::path directory = fs::path(options.log_dir) / name;
  SKIFF_CHECK(make_symlink(directory, fs::path(log_records_directory(options.root_dir)) / name));
  std::error_code ec;
  fs::create_directories(directory, ec);
  if (ec) return errno_error(ec.value(), "failed to create " + directory.string());
  return {};
}

Result<void> link_container_log(const Options& options, const runtime::SandboxConfig& pod,
                                const runtime::ContainerStatus& container) {
  constexpr std::string_view kSuffix = ".log";
  std::string name =
      pod.name + "_" + pod.name_space + "_" + container.config.name + "-" + container.id;
  name.resize(std::min(name.size(), kMaxFileName - kSuffix.size()));
  return make_symlink(container.log_path,
                      container_links_directory(options.log_dir) / (name += kSuffix));
}

void remove_container_log(const Options& options, const runtime::ContainerStatus& container) {
  if (container.log_path.empty()) return;
  remove_links_to(options.log_dir, container.log_path);
  std::error_code ec;
  for (const auto& file : fs::directory_iterator(fs::path(container.log_path).parent_path(), ec)) {
    if (file.path().string().starts_with(container.log_path)) fs::remove(file, ec);
  }
}

void remove_pod_logs(const std::string& root_dir,
                     const std::function<bool(const std::string& uid)>& selected) {
  std::error_code ec;
  for (const auto& record : fs::directory_iterator(log_records_directory(root_dir), ec)) {
    const std::string name = record.path().filename();
    if (!selected(name.substr(name.rfind('_') + 1))) continue;
    const fs::path directory = fs::read_symlink(record, ec);
    if (directory.filename() == name) {
      remove_links_to(directory.parent_path(), directory.string() + "/");
      if (!sys::remove_tree(directory)) continue;
    }
    if (!ec) fs::remove(record, ec);
  }
}

void remove_rotated_logs(const std::string& root_dir, const std::string& on_disk_of) {
  constexpr const char* kRotatedLog = R"([0-9]*.log.[0-9]???????-?????[0-9])";
  const std::uint64_t device = read_disk_usage(on_disk_of).device;
  std::error_code ec;
  std::vector<fs::path> rotated;
  constexpr auto kFollow = fs::directory_options::follow_directory_symlink;
  for (fs::recursive_directory_iterator it(log_records_directory(root_dir), kFollow, ec), end;
       !ec && it != end; it.increment(ec)) {
    if (it.depth() == 2) it.disable_recursion_pending();
    if (it.depth() != 2 || ::fnmatch(kRotatedLog, it->path().filename().c_str(), 0) != 0) continue;
    if (read_disk_usage(it->path()).device == device) rotated.push_back(it->path());
  }
  for (const fs::path& path : rotated) fs::remove(path, ec);
  if (rotated.empty()) return;
  log::warn("kubelet", "the disk is full; removed rotated container logs",
            {{"files", rotated.size()}});
}

}  // namespace skiff::kubelet
