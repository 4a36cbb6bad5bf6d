#include "chunk_spool.hpp"

#include <fcntl.h>
#include <unistd.h>

#include "skiff/lib/base/atomic_file.hpp"
#include "skiff/lib/base/descriptor_io.hpp"
#include "skiff/lib/base/memory_policy.hpp"

namespace skiff::raft {
namespace {

constexpr const char* kSpoolName = "the received snapshot";

}  // namespace

Result<void> ChunkSpool::add(std::string_view chunk) {
  bytes_ += chunk.size();
  if (!file_ && (directory_.empty() || bytes_ <= memory_share(Use::raft_received_snapshot))) {
    in_memory_.emplace_back(chunk);
    return {};
  }
  if (!file_) {  // not all file systems have O_TMPFILE
    const std::string path = directory_ + "/received-snapshot";
    file_.reset(::open(path.c_str(), O_CREAT | O_TRUNC | O_RDWR | O_CLOEXEC, 0600));
    if (!file_ || ::unlink(path.c_str()) != 0)
      return errno_error(errno, "failed to create " + path);
  }
  sizes_in_file_.push_back(chunk.size());
  return files::write_all(file_.get(), chunk, kSpoolName);
}

Result<void> ChunkSpool::read(const std::function<Result<void>(std::string_view)>& visit) const {
  for (const std::string& chunk : in_memory_) SKIFF_CHECK(visit(chunk));
  std::uint64_t offset = 0;
  for (const std::size_t size : sizes_in_file_) {
    SKIFF_TRY(const std::string chunk, files::read_at(file_.get(), offset, size, kSpoolName));
    SKIFF_CHECK(visit(chunk));
    offset += size;
  }
  return {};
}

}  // namespace skiff::raft
