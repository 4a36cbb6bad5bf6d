#include "spec/mount_options.hpp"

#include <sys/mount.h>

#include "steps.hpp"

namespace skiff::runtime {
namespace {

struct KnownOption {
  std::string_view name;
  unsigned long set = 0;
  std::uint64_t bind_set = 0;
};

constexpr KnownOption known_options[] = {
    {"ro", MS_RDONLY, bind_read_only},
    {"rro", MS_RDONLY, bind_read_only | bind_recursive_read_only},
    {"rw"},
    {"nosuid", MS_NOSUID, bind_nosuid},
    {"nodev", MS_NODEV, bind_nodev},
    {"noexec", MS_NOEXEC, bind_noexec},
    {"relatime", MS_RELATIME},
    {"strictatime", MS_STRICTATIME},
    {"rbind", MS_BIND | MS_REC, bind_recursive},
    {"rprivate", 0, bind_private},
    {"rslave", 0, bind_slave},
    {"rshared", 0, bind_shared},
};

}  // namespace

MountOptions parse_mount_options(std::span<const std::string> options) {
  MountOptions out;
  for (const std::string& text : options) {
    const KnownOption* known = std::find_if(std::begin(known_options), std::end(known_options),
                                            [&](const KnownOption& w) { return w.name == text; });
    if (known == std::end(known_options)) {
      if (!out.data.empty()) out.data.push_back(',');
      out.data += text;
      continue;
    }
    out.flags |= known->set;
    out.bind_flags |= known->bind_set;
  }
  out.bind = (out.flags & MS_BIND) != 0;
  return out;
}

}  // namespace skiff::runtime
