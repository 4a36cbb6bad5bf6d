#include "logs.hpp"

#include <filesystem>

#include "skiff/lib/linux/tree_copy.hpp"
#include "translation.hpp"

namespace skiff::kind {
namespace {

namespace fs = std::filesystem;

constexpr std::string_view kNodeLogs = "root/var/log";  // in the node's directory

Result<void> copy_log_file(const fs::path& from, const fs::path& to) {
  std::error_code ec;
  fs::create_directories(to.parent_path(), ec);
  if (!ec) fs::copy_file(from, to, fs::copy_options::overwrite_existing, ec);
  return ec ? errno_error(ec.value(), "failed to write " + to.string()) : Result<void>();
}

Result<void> export_node_logs(const std::string& node_directory, const fs::path& to) {
  std::vector<std::pair<fs::path, fs::path>> links;  // in containers/, to files in pods/
  const auto filter = [](const sys::TreeEntry& entry) -> Result<sys::Transfer> {
    const bool wanted = is_within(entry.path, kNodeLogs) || is_within(kNodeLogs, entry.path);
    return wanted ? sys::Transfer::copy : sys::Transfer::skip;
  };
  const auto visit = [&](const sys::TreeEntry& entry, int fd) -> Result<void> {
    const fs::path copy = to / fs::path(entry.path).lexically_relative(kNodeLogs);
    const fs::path target = fs::path(entry.link_target).lexically_normal();
    if (S_ISLNK(entry.mode) && is_within(target.native(), "/var/log/pods"))
      links.emplace_back(to / target.lexically_relative("/var/log"), copy);
    if (!S_ISREG(entry.mode) || fd < 0 || !is_within(entry.path, kNodeLogs)) return {};
    return copy_log_file(fmt::format("/proc/self/fd/{}", fd), copy);
  };
  SKIFF_CHECK(sys::walk_tree(node_directory, filter, visit));
  for (const auto& [target, link] : links) {
    std::error_code ec;
    if (fs::is_regular_file(target, ec)) SKIFF_CHECK(copy_log_file(target, link));
  }
  return {};
}

}  // namespace

Result<void> export_logs(const localcluster::LocalCluster& cluster, const std::string& directory) {
  SKIFF_TRY(const localcluster::LocalClusterSettings settings, cluster.settings());
  SKIFF_CHECK(copy_log_file(cluster.file("log"), fs::path(directory) / "skiff.log"));
  Result<void> result;
  for (std::int64_t number = 1; number <= settings.nodes; ++number) {
    const std::string name = settings.name_of_node(number);
    const Result<void> copied =
        export_node_logs(cluster.file(localcluster::node_name(number)), fs::path(directory) / name);
    if (result) result = annotate(copied, name);
  }
  return result;
}

}  // namespace skiff::kind
