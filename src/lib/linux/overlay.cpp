// overlayfs mount support.
#include "skiff/lib/linux/overlay.hpp"

#include <sys/mount.h>
#include <sys/stat.h>

#include "skiff/lib/linux/system.hpp"

namespace skiff::sys {
namespace {

// ':' separates directories and ',' separates options.
std::string escape_layer(const std::string& path) {
  std::string out;
  for (char c : path) {
    if (c == ':' || c == ',' || c == '\\') out.push_back('\\');
    out.push_back(c);
  }
  return out;
}

}  // namespace

bool overlay_needs_userxattr() noexcept {
  constexpr ino_t kInitialUserNamespace = 0xEFFFFFFD;  // the kernel's PROC_USER_INIT_INO
  struct stat st {};
  return ::stat("/proc/self/ns/user", &st) == 0 && st.st_ino != kInitialUserNamespace;
}

std::string overlay_options(const std::vector<std::string>& layers, const std::string& upper,
                            const std::string& work) {
  std::string options = "lowerdir=";
  for (auto layer = layers.rbegin(); layer != layers.rend(); ++layer) {
    if (layer != layers.rbegin()) options.push_back(':');
    options += escape_layer(*layer);
  }
  if (!upper.empty()) {
    options += ",upperdir=" + escape_layer(upper) + ",workdir=" + escape_layer(work);
  }
  if (overlay_needs_userxattr()) options += ",userxattr";
  return options;
}

Result<void> mount_read_only_overlay(const std::vector<std::string>& layers,
                                     const std::string& target) {
  System& system = real_system();
  const std::string options = overlay_options(layers, "", "");
  const int status =
      options.size() < kMaxMountOptionBytes
          ? system.mount("overlay", target.c_str(), "overlay", MS_RDONLY, options.c_str())
          : system.mount_overlay({layers.rbegin(), layers.rend()}, "", "", "", target.c_str());
  if (status >= 0) return {};
  return errno_error(-status,
                     fmt::format("failed to mount {} layers on {}", layers.size(), target));
}

}  // namespace skiff::sys
