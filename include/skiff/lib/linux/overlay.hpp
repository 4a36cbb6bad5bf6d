// Mount options and extended attributes of overlayfs. Thread-safe; the calls may block.
// Source: the kernel's Documentation/filesystems/overlayfs.rst.
#pragma once

#include <string>
#include <vector>

#include "skiff/lib/base/result.hpp"

namespace skiff::sys {

// mount(2) truncates options of this size or more; use System::mount_overlay for those.
inline constexpr std::size_t kMaxMountOptionBytes = 4096;

// True outside the initial user namespace. There, trusted.* attributes are inaccessible and
// overlayfs must be told to use user.overlay.* instead.
bool overlay_needs_userxattr() noexcept;

// Options for mount(2). `layers` are distinct directories, lowest first. `upper` and `work` are
// empty for a read-only overlay.
std::string overlay_options(const std::vector<std::string>& layers, const std::string& upper,
                            const std::string& work);

// Mounts two or more distinct `layers`, lowest first, on the existing directory `target`.
Result<void> mount_read_only_overlay(const std::vector<std::string>& layers,
                                     const std::string& target);

}  // namespace skiff::sys
