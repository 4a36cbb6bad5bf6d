#include "volumes/nfs_volume.hpp"

#include <arpa/inet.h>
#include <sys/mount.h>
#include <sys/socket.h>

#include <algorithm>

#include "skiff/lib/base/ip_address.hpp"
#include "skiff/lib/base/text.hpp"
#include "skiff/lib/http/addresses.hpp"
#include "skiff/lib/linux/program.hpp"
#include "volumes/layout.hpp"

namespace skiff::kubelet {
namespace {

constexpr Duration kNfsMountTimeout = 3min;  // mount.nfs itself gives up after two

bool is_version_option(const std::string& option) {
  return option.starts_with("vers=") || option.starts_with("nfsvers=");
}

// Without mount.nfs, the server address must be passed as an option (nfs(5)).
Result<void> mount_by_kernel(const NfsShare& share, const std::string& source,
                             const std::string& mount_point) {
  SKIFF_TRY(const auto addresses, http::resolve_addresses(share.server));
  const std::string& address = addresses.at(0);
  const bool ipv6 = address.find(':') != std::string::npos;
  std::vector<std::string> options = share.options;
  unsigned long flags = 0;
  if (std::erase(options, "ro") > 0) flags |= MS_RDONLY;
  std::erase(options, "rw");
  options.push_back("addr=" + address);
  options.push_back(std::string("clientaddr=") + (ipv6 ? "::" : "0.0.0.0"));  // no callbacks
  std::vector<std::string> versions = {"vers=4.2", "vers=4.1", "vers=4.0"};
  if (std::ranges::any_of(options, is_version_option)) versions = {""};
  int error = 0;
  for (const std::string& version : versions) {
    const std::string data = join(options, ",") + (version.empty() ? "" : "," + version);
    if (::mount(source.c_str(), mount_point.c_str(), "nfs", flags, data.c_str()) == 0) return {};
    error = errno;
    if (error != EPROTONOSUPPORT && error != EINVAL) break;
  }
  if (error == ENODEV) {
    return unavailable(
        "no NFS client: the kernel lacks NFS support and mount.nfs was not found; install "
        "nfs-common (Debian)");
  }
  return errno_error(error, "mount " + source);
}

}  // namespace

NfsShare nfs_share(corev1::NFSVolumeSource source, api::ListView<std::string> mount_options) {
  NfsShare share{source.server(), source.path(), {}};
  if (source.read_only()) share.options.emplace_back("ro");
  for (const auto& option : mount_options) share.options.push_back(option);
  return share;
}

Result<void> mount_nfs(const NfsShare& share, const std::string& mount_point) {
  if (is_mounted(mount_point)) return {};
  SKIFF_CHECK(make_directories(mount_point));
  const std::string source = bracket_host(share.server) + ":" + share.path;
  if (source.starts_with('-')) return invalid("the NFS server's name starts with a hyphen");
  // run_program() also refuses NUL characters if there is no helper.
  sys::Program helper{.argv = {"mount.nfs", source, mount_point}, .timeout = kNfsMountTimeout};
  if (!share.options.empty())
    helper.argv.insert(helper.argv.end(), {"-o", join(share.options, ",")});
  const auto result = sys::run_program(helper);
  if (!result && result.error().code == Code::not_found)
    return mount_by_kernel(share, source, mount_point);
  if (!result) return result.error();
  if (result->status == 0) return {};
  return unavailable(
      "mount " + source + ": " +
      (result->errors.empty() ? fmt::format("exit status {}", result->status) : result->errors));
}

}  // namespace skiff::kubelet
