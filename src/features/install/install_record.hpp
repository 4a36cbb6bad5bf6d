#pragma once

#include "skiff/lib/linux/host_changes.hpp"

namespace skiff::install {

// The files that `skiff install` has created. It is not in the data directory, which the
// configuration can change.
inline sys::HostRecord install_record() { return sys::HostRecord("/etc/skiff.installed"); }

}  // namespace skiff::install
