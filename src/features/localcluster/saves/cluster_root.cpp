#include "saves/cluster_root.hpp"

#include <fcntl.h>
#include <sys/prctl.h>
#include <unistd.h>

#include <cerrno>
#include <csignal>
#include <cstdio>

#include "skiff/features/localcluster/namespace_init.hpp"
#include "skiff/lib/base/atomic_file.hpp"
#include "skiff/lib/base/unique_fd.hpp"
#include "skiff/program/daemon/process.hpp"

namespace skiff::localcluster {

Result<void> run_as_cluster_root(const std::function<Result<void>()>& work) {
  daemon::raise_file_limit();
  const IdMappings mappings = find_id_mappings();
  if (!mappings.rootless) return work();
  int ends[2];
  if (::pipe2(ends, O_CLOEXEC | O_NONBLOCK) != 0)
    return errno_error(errno, "failed to create a pipe");
  const UniqueFd reader(ends[0]);
  const UniqueFd writer(ends[1]);
  std::fflush(nullptr);
  const auto child = [&] {
    ::prctl(PR_SET_PDEATHSIG, SIGKILL);
    const Result<void> done = work();
    // If this fails, the exit code still reports the error.
    if (!done) (void)files::write_all(writer.get(), done.error().message, "a pipe");
    return done ? 0 : 1;
  };
  SKIFF_TRY(const int code, run_as_namespace_root(mappings, 0, child));
  if (code == 0) return {};
  std::string message(64U << 10U, '\0');
  const ssize_t size = ::read(reader.get(), message.data(), message.size());
  if (size <= 0) return Error{Code::internal, "the process that copies the files was killed"};
  message.resize(static_cast<std::size_t>(size));
  return Error{Code::internal, message};
}

}  // namespace skiff::localcluster
