// SELinux labels of containers, "user:role:type:level". Thread-safe; functions not marked pure
// block. Sources: selinux(8), lxc_contexts as policies ship it, mount(8) on context=.
#pragma once

#include <map>
#include <string>
#include <string_view>

#include "skiff/lib/base/result.hpp"

namespace skiff::sys {

// A pod's seLinuxOptions: any of "user", "role", "type" and "level".
using SelinuxOptions = std::map<std::string, std::string>;

struct SelinuxLabels {
  std::string process;
  std::string files;
  std::string layers;  // label of image layers, readable by every container
};

// Applies `options` on top of the policy's `defaults` (the text of lxc_contexts). The default level
// has two categories derived deterministically from `pod`. Fails with invalid if a component has
// illegal characters. Pure.
Result<SelinuxLabels> compose_labels(const SelinuxOptions& options, std::string_view defaults,
                                     std::string_view pod);

// Like compose_labels(), with the host's policy. The labels are empty if there are no options or no
// policy is loaded.
Result<SelinuxLabels> selinux_labels(const SelinuxOptions& options, std::string_view pod);

// Relabels `path` recursively without following symlinks below it. Skips directories that already
// have the label, and file systems that are read-only or do not support labels.
Result<void> relabel(const std::string& path, const std::string& label);

// Returns the mount `options` with a context= option for `label`, unless that is empty. Pure.
std::string with_context(std::string options, const std::string& label);

}  // namespace skiff::sys
