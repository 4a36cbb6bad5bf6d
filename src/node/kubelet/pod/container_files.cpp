#include "pod/container_files.hpp"

#include <fmt/format.h>

#include <filesystem>

#include "spec/dns.hpp"
#include "volumes/volumes.hpp"

namespace skiff::kubelet {
namespace {

namespace fs = std::filesystem;

std::string message_file(const std::string& pod_directory, const std::string& container,
                         std::int64_t attempt) {
  return fmt::format("{}/containers/{}/{}", pod_directory, container, attempt);
}

// Writes in place, because other containers may have the file mounted.
Result<runtime::Mount> write_mounted_file(const std::string& path, const std::string& text,
                                          int mode, const std::string& container_path) {
  std::error_code ec;
  fs::create_directories(fs::path(path).parent_path(), ec);
  SKIFF_CHECK(write_in_place(path, {text, mode}, -1));
  runtime::Mount mount;
  mount.container_path = container_path;
  mount.host_path = path;
  mount.relabel = true;
  return mount;
}

}  // namespace

Result<std::vector<runtime::Mount>> write_container_files(const std::string& pod_directory,
                                                          corev1::Pod pod,
                                                          corev1::Container container, int attempt,
                                                          const std::vector<std::string>& pod_ips,
                                                          const std::string& cluster_domain) {
  std::vector<runtime::Mount> mounts;
  const auto is_hosts = [](corev1::VolumeMount m) { return m.mount_path() == "/etc/hosts"; };
  if (std::ranges::none_of(container.volume_mounts(), is_hosts)) {
    const std::string text = hosts_file(pod, pod_ips, cluster_domain);
    SKIFF_TRY(mounts.emplace_back(),
              write_mounted_file(pod_directory + "/etc-hosts", text, 0644, "/etc/hosts"));
  }
  if (const auto& path = container.termination_message_path(); !path.empty()) {
    const std::string file = message_file(pod_directory, container.name(), attempt);
    SKIFF_TRY(
        mounts.emplace_back(),
        write_mounted_file(file, "", 0666, path.starts_with('/') ? std::string(path) : "/" + path));
  }
  return mounts;
}

std::string read_termination_message(const std::string& pod_directory,
                                     const runtime::ContainerStatus& instance) {
  constexpr std::size_t kMaxBytes = 4096;
  const fs::path file = message_file(pod_directory, instance.config.name, instance.config.attempt);
  const Result<std::string> text = read_pod_file(file.parent_path(), file.filename(), kMaxBytes);
  return text ? *text : "";
}

void remove_termination_message(const std::string& pod_directory,
                                const runtime::ContainerStatus& instance) {
  std::error_code ec;
  fs::remove(message_file(pod_directory, instance.config.name, instance.config.attempt), ec);
}

}  // namespace skiff::kubelet
