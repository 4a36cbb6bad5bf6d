// The choice of a node's container runtime. A `socket` is that of a CRI runtime, or "" for the
// built-in one. The data directory records the last choice, for commands and for the next start.
// The functions read small files on the calling thread.
#pragma once

#include <fcntl.h>
#include <unistd.h>

#include <filesystem>
#include <string>

#include "skiff/lib/base/result.hpp"
#include "skiff/node/runtime/remote.hpp"

namespace skiff::agent {

std::string last_runtime_socket(const std::string& data_dir);
// Whether the built-in runtime has state from this boot.
bool runtime_ran_since_boot(const std::string& data_dir);

runtime::RemoteOptions remote_options(const std::string& data_dir, const std::string& socket);
Result<std::unique_ptr<runtime::Runtime>> make_node_runtime(Env env, const std::string& data_dir,
                                                            const std::string& socket);

// Kills and removes the node's pods in the runtime that it used last. The node must be stopped.
// Continues after errors and returns the first.
Task<Result<void>> remove_all_pods(Env env, std::string data_dir);
// Records the choice. If it has changed, first removes the pods of the previous runtime, which
// would otherwise run twice.
Task<Result<void>> switch_runtime(Env env, std::string data_dir, std::string socket);

// An exclusive lock on a data directory's image store, held by the node or by an offline `skiff
// image`. Each caches the index in memory and would miss the other's changes.
// Returns false if another process holds the lock. It is held until exit and not inherited by
// children.
inline Result<bool> try_lock_images(const std::string& data_dir) {
  std::error_code ec;
  std::filesystem::create_directories(data_dir, ec);
  const std::string path = data_dir + "/images.lock";
  const int fd = ::open(path.c_str(), O_RDWR | O_CREAT | O_CLOEXEC, 0600);
  if (fd < 0) return errno_error(errno, "failed to open " + path);
  if (::lockf(fd, F_TLOCK, 0) == 0) return true;
  const int error = errno;
  ::close(fd);
  if (error == EACCES || error == EAGAIN) return false;
  return errno_error(error, "failed to lock " + path);
}

}  // namespace skiff::agent
