#include "skiff/lib/base/file_integrity.hpp"

#include <fcntl.h>
#include <fmt/format.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <unistd.h>

#include <cerrno>

#include "skiff/lib/base/fnv.hpp"
#include "skiff/lib/base/scope_exit.hpp"
#include "skiff/lib/base/text.hpp"
#include "skiff/lib/base/unique_fd.hpp"

namespace skiff::files {
namespace {

constexpr std::string_view kChecksumMember = R"(,"checksum":")";

std::string checksum_suffix(std::string_view members) {
  return fmt::format(R"({}{:08x}-{:016x}"}})", kChecksumMember, members.size(), fnv1a_64(members));
}

// For file systems without O_DIRECT, which has the advantage that it evicts nothing.
void read_through_cache(int fd, int flags) {
  ::fcntl(fd, F_SETFL, flags);
  ::posix_fadvise(fd, 0, 0, POSIX_FADV_DONTNEED);
}

}  // namespace

Result<void> read_uncached(const std::string& path,
                           const std::function<bool(std::string_view)>& each) {
  const UniqueFd file(::open(path.c_str(), O_RDONLY | O_NONBLOCK | O_CLOEXEC));
  struct stat status {};
  if (!file || ::fstat(file.get(), &status) != 0)
    return errno_error(errno, "failed to open " + path);
  const int flags = ::fcntl(file.get(), F_SETFL, O_NOATIME) == 0 ? O_NOATIME : 0;
  bool direct = ::fcntl(file.get(), F_SETFL, flags | O_DIRECT) == 0;
  if (!direct) read_through_cache(file.get(), flags);
  // It is aligned, and leaves nothing in the heap.
  void* const buffer = ::mmap(nullptr, kUncachedChunkBytes, PROT_READ | PROT_WRITE,
                              MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
  if (buffer == MAP_FAILED) return errno_error(errno, "failed to read " + path);
  const ScopeExit unmap([buffer] { ::munmap(buffer, kUncachedChunkBytes); });
  for (off_t left = status.st_size; left > 0;) {
    const ssize_t n = ::read(file.get(), buffer, kUncachedChunkBytes);
    if (n < 0 && errno == EINTR) continue;
    if (n < 0 && errno == EINVAL && std::exchange(direct, false)) {
      read_through_cache(file.get(), flags);
      continue;
    }
    if (n < 0) return errno_error(errno, "failed to read " + path);
    if (n == 0 || !each({static_cast<const char*>(buffer), static_cast<std::size_t>(n)})) break;
    left -= n;
  }
  return {};
}

Result<std::string> read_uncached(const std::string& path, std::size_t max_bytes) {
  std::string out;
  SKIFF_CHECK(read_uncached(
      path, [&](std::string_view chunk) { return out.append(chunk).size() <= max_bytes; }));
  if (out.size() <= max_bytes) return out;
  return Error{Code::too_large, fmt::format("{} is larger than {} bytes", path, max_bytes)};
}

bool is_lost(const Error& error) {
  // File systems report failed checksums and broken structures with the last two.
  for (const int number : {EIO, EBADMSG, EUCLEAN}) {
    if (error.reason == ErrorReason::from_errno(number)) return true;
  }
  return error.code == Code::not_found;
}

std::string with_checksum(std::string json) {
  SKIFF_ENSURE(json.size() > 2 && json.back() == '}', "expected a JSON object with members");
  json.pop_back();
  return json + checksum_suffix(json);
}

bool matches_checksum(std::string_view json) {
  json = trim(json);
  const std::size_t size = checksum_suffix("").size();
  if (json.size() < size) return true;
  const std::string_view suffix = json.substr(json.size() - size);
  return !suffix.starts_with(kChecksumMember) ||
         suffix == checksum_suffix(json.substr(0, json.size() - size));
}

}  // namespace skiff::files
