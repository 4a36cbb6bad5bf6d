#include "common/pod_files.hpp"

#include <fcntl.h>
#include <fmt/format.h>
#include <linux/openat2.h>
#include <sys/stat.h>
#include <unistd.h>

#include "skiff/lib/base/architecture.hpp"
#include "skiff/lib/base/c_string.hpp"
#include "skiff/lib/base/unique_fd.hpp"
#include "skiff/lib/linux/system.hpp"

namespace skiff::kubelet {

Result<std::string> read_pod_file(const std::string& directory, const std::string& path,
                                  std::size_t max_bytes) {
  SKIFF_TRY(const CString name, CString::from(path, "the path"));
  const UniqueFd top(::open(directory.c_str(), O_PATH | O_DIRECTORY | O_CLOEXEC));
  if (!top) return errno_error(errno, "failed to open " + directory);
  const int fd = sys::real_system().open_at(top.get(), name.c_str(), O_PATH, 0,
                                            RESOLVE_IN_ROOT | RESOLVE_NO_MAGICLINKS);
  if (fd < 0) return errno_error(-fd, "failed to open " + path);
  const UniqueFd found(fd);
  struct stat status {};
  if (::fstat(fd, &status) != 0) return errno_error(errno, "failed to open " + path);
  if (!S_ISREG(status.st_mode)) return invalid(path + " is not a regular file");
  const std::string same_file = fmt::format("/proc/self/fd/{}", fd);
  const UniqueFd file(::open(same_file.c_str(), O_RDONLY | O_NONBLOCK | O_CLOEXEC));
  if (!file) return errno_error(errno, "failed to open " + path);
  std::string out(std::min(clamp_size(status.st_size), max_bytes), '\0');
  const ssize_t n = ::pread(file.get(), out.data(), out.size(), status.st_size - std::ssize(out));
  if (n < 0) return errno_error(errno, "failed to read " + path);
  out.resize(static_cast<std::size_t>(n));
  return out;
}

}  // namespace skiff::kubelet
