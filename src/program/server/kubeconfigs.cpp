#include "kubeconfigs.hpp"

#include <sys/stat.h>
#include <unistd.h>

#include "skiff/api/client/kubeconfig.hpp"
#include "skiff/lib/base/files.hpp"
#include "skiff/program/cmdutil/kubeconfig_file.hpp"
#include "skiff/program/cmdutil/paths.hpp"
#include "skiff/program/daemon/kept_files.hpp"
#include "skiff/program/daemon/protected_files.hpp"

namespace skiff::server {
namespace {

void keep_exported(const std::string& data_dir, const std::string& text) {
  const auto kept = daemon::keep_text(data_dir, "kubeconfig-exported", text, daemon::Kept::renewed);
  if (!kept) log::warn("server", "failed to keep a kubeconfig", {{"error", kept.error()}});
}

// Removing --write-kubeconfig-mode must end the access of other users. The shared file is this
// server's if its only user is one of those in the server's own.
Result<void> remove_shared_kubeconfig(const daemon::NodeOptions& node) {
  const auto shared = client::read_kubeconfig_file(cmdutil::kHardenedKubeconfig);
  if (!shared || (*shared)["users"].items().size() != 1) return {};
  const auto own = client::read_kubeconfig_file(node.kubeconfig());
  if (!own || std::ranges::count((*own)["users"].items(), (*shared)["users"].items()[0]) == 0)
    return {};
  keep_exported(node.data_dir, files::read_or_empty(cmdutil::kHardenedKubeconfig));
  if (::unlink(cmdutil::kHardenedKubeconfig) == 0) return {};
  return errno_error(errno, fmt::format("failed to remove {}", cmdutil::kHardenedKubeconfig));
}

}  // namespace

Result<void> write_kubeconfigs(const ServerOptions& options, const std::string& text) {
  const daemon::NodeOptions& node = options.node;
  const std::string& copy = options.write_kubeconfig;
  const std::string exported = copy.empty() ? "" : files::read_or_empty(copy);
  // An unedited shared file is written anew, also if the cluster's CA and address have changed.
  const bool is_outdated = exported != text && exported == files::read_or_empty(node.kubeconfig());
  if (copy != cmdutil::kHardenedKubeconfig || is_outdated)
    SKIFF_CHECK(remove_shared_kubeconfig(node));
  SKIFF_CHECK(daemon::write_protected(node.kubeconfig(), text));
  if (copy.empty()) return {};
  SKIFF_CHECK(cmdutil::export_kubeconfig(copy, text));
  if (!exported.empty() && exported != files::read_or_empty(copy))
    keep_exported(node.data_dir, exported);
  const auto group = options.kubeconfig_group;
  if ((group && ::chown(copy.c_str(), static_cast<uid_t>(-1), *group) != 0) ||
      ::chmod(copy.c_str(), options.kubeconfig_mode.value_or(0600)) != 0)
    return errno_error(errno, "failed to set the group and mode of " + copy);
  return {};
}

}  // namespace skiff::server
