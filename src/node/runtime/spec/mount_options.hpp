// Parses the mount(8) options that make_oci_config() writes.
#pragma once

#include <cstdint>
#include <span>
#include <string>

namespace skiff::runtime {

struct MountOptions {
  unsigned long flags = 0;       // MS_*
  std::uint64_t bind_flags = 0;  // BindFlags
  bool bind = false;
  std::string data;  // file system options, comma-separated
};

MountOptions parse_mount_options(std::span<const std::string> options);

}  // namespace skiff::runtime
