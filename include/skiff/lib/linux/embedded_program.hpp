// Runs an executable that is embedded in skiff's binary.
#pragma once

#include <sys/types.h>

#include <string>
#include <string_view>
#include <vector>

#include "skiff/lib/base/result.hpp"
#include "skiff/lib/base/unique_fd.hpp"

namespace skiff::sys {

// A copy of the executable on a read-only tmpfs that is not attached to any mount namespace. All
// processes that run it share its pages, and cannot change it through /proc/PID/exe
// (CVE-2019-5736). A sealed memfd would still allow chown and chmod. The copy exists until this
// object and the last of those processes are gone.
class EmbeddedProgram {
 public:
  // `image` is a static ELF executable. Needs CAP_SYS_ADMIN over the caller's mount namespace. Can
  // fail with EBUSY if another thread forks meanwhile.
  static Result<EmbeddedProgram> create(std::string_view image);

  // Like spawn_self() (system.hpp). If the kernel refuses to execute the copy, as a security module
  // can, the child executes skiff's binary with the same `argv`. Thread-safe.
  Result<pid_t> spawn(const std::vector<std::string>& argv, const int (&stdio)[3],
                      const std::string& cgroup) const;

 private:
  explicit EmbeddedProgram(UniqueFd mount) noexcept : mount_(std::move(mount)) {}

  UniqueFd mount_;
};

}  // namespace skiff::sys
