// Whole-file reads and atomic writes.
#include "skiff/lib/base/files.hpp"

#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <filesystem>

#include "skiff/lib/base/atomic_file.hpp"
#include "skiff/lib/base/c_string.hpp"
#include "skiff/lib/base/descriptor_io.hpp"
#include "skiff/lib/base/unique_fd.hpp"

namespace skiff::files {
namespace {

namespace fs = std::filesystem;

constexpr mode_t kPrivate = 0600;
constexpr mode_t kPublic = 0644;

// Writers of one file take turns, such as two pulls of an image under different tags. The wait is
// bounded, because the other writer may be a suspended process.
Result<void> open_when_free(AtomicFile& file, mode_t mode) {
  constexpr int kMaxAttempts = 2000;
  constexpr useconds_t kRetryDelay = 5000;
  for (int attempt = 1;; ++attempt) {
    Result<void> opened = file.open(mode);
    if (opened || opened.error().code != Code::conflict || attempt == kMaxAttempts) return opened;
    ::usleep(kRetryDelay);
  }
}

Result<void> write_file(const std::string& path, std::string_view bytes, mode_t mode) {
  SKIFF_CHECK(make_private_directory(fs::path(path).parent_path()));
  AtomicFile file(path, ".new");
  SKIFF_CHECK(open_when_free(file, mode));
  SKIFF_CHECK(file.write(bytes));
  SKIFF_CHECK(file.sync());
  return file.commit();
}

}  // namespace

Result<void> write_private(const std::string& path, std::string_view bytes) {
  return write_file(path, bytes, kPrivate);
}

Result<void> write_public(const std::string& path, std::string_view bytes) {
  return write_file(path, bytes, kPublic);
}

Result<std::string> read(const std::string& path, std::size_t max_bytes) {
  SKIFF_TRY(const CString name, CString::from(path, "the path"));
  const UniqueFd file{::open(name.c_str(), O_RDONLY | O_CLOEXEC)};
  if (file.get() < 0) return errno_error(errno, "failed to open " + path);
  std::string out;
  char buffer[16 * 1024];
  for (;;) {
    const ssize_t n = ::read(file.get(), buffer, sizeof buffer);
    if (n < 0 && errno == EINTR) continue;
    if (n < 0) return errno_error(errno, "failed to read " + path);
    if (n == 0) return out;
    out.append(buffer, static_cast<std::size_t>(n));
    if (out.size() > max_bytes) {
      return Error{Code::too_large, fmt::format("{} is larger than {} bytes", path, max_bytes)};
    }
  }
}

Result<std::vector<std::string>> list(const std::string& directory) {
  std::vector<std::string> names;
  std::error_code ec;
  for (fs::directory_iterator it(directory, ec), end; !ec && it != end; it.increment(ec)) {
    names.push_back(it->path().filename());
  }
  if (ec && ec.value() != ENOENT) return errno_error(ec.value(), "failed to read " + directory);
  std::ranges::sort(names);
  return names;
}

std::string read_or_empty(const std::string& path, std::size_t max_bytes) {
  Result<std::string> text = read(path, max_bytes);
  return text ? std::move(*text) : "";
}

std::vector<std::string> list_or_empty(const std::string& directory) {
  Result<std::vector<std::string>> names = list(directory);
  return names ? std::move(*names) : std::vector<std::string>();
}

Result<std::string> read_at(int fd, std::uint64_t offset, std::size_t count,
                            const std::string& name) {
  std::string out(count, '\0');
  std::size_t done = 0;
  while (done < count) {
    const ssize_t n = ::pread(fd, &out[done], count - done, static_cast<off_t>(offset + done));
    if (n < 0 && errno == EINTR) continue;
    if (n < 0) return errno_error(errno, "failed to read " + name);
    if (n == 0) break;
    done += static_cast<std::size_t>(n);
  }
  out.resize(done);
  return out;
}

Result<void> copy_all(int from, int to, const std::string& name) {
  const std::string copy = "a copy of " + name;
  std::string buffer(64 * 1024, '\0');
  for (;;) {
    const ssize_t n = ::read(from, buffer.data(), buffer.size());
    if (n < 0 && errno == EINTR) continue;
    if (n < 0) return errno_error(errno, "failed to read " + name);
    if (n == 0) return {};
    SKIFF_CHECK(write_all(to, {buffer.data(), static_cast<std::size_t>(n)}, copy));
  }
}

}  // namespace skiff::files
