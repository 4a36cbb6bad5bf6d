// Where a PersistentVolume is on its node.
#pragma once

#include <string>

#include "skiff/api/views/core.hpp"

namespace skiff::wellknown {

// The path of a `local` or `hostPath` volume; "" for other kinds.
inline const api::String& volume_path(api::corev1::PersistentVolumeSpec spec) {
  return spec.has_local() ? spec.local().path() : spec.host_path().path();
}

}  // namespace skiff::wellknown
