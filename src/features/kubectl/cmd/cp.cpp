// kubectl cp: copies files to and from containers, using tar in the container's image.
#include <archive.h>
#include <archive_entry.h>
#include <fcntl.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <filesystem>
#include <fstream>
#include <memory>
#include <string>
#include <vector>

#include "skiff/lib/base/print.hpp"
#include "skiff/lib/base/result.hpp"
#include "skiff/lib/base/unique_fd.hpp"
#include "streams.hpp"

namespace skiff::kubectl {
namespace {

namespace fs = std::filesystem;

// The tar archives of `kubectl cp`, read and written with libarchive. All calls block.
// Produces an archive of the file or directory `root`, stored under `name`. Symbolic links below
// `root` are stored as links; special files are skipped with a warning on stderr.
class ArchivePacker {
 public:
  ArchivePacker(std::filesystem::path root, std::string name);
  ArchivePacker(const ArchivePacker&) = delete;
  ArchivePacker& operator=(const ArchivePacker&) = delete;

  // The next bytes of the archive; empty at its end. Fails when a file cannot be read.
  Result<std::string> next();

 private:
  Result<void> write_header();
  Result<void> write_data();

  std::vector<std::pair<std::filesystem::path, std::string>> pending_;  // with their entry names
  std::filesystem::path current_;
  std::ifstream file_;
  std::int64_t remaining_ = 0;  // bytes of file_
  std::string output_;          // outlives archive_, which writes its trailer when freed
  std::unique_ptr<archive, int (*)(archive*)> archive_;
};

constexpr std::int64_t kCopyChunkBytes = 64 * 1024;

Error archive_error(archive* a, const std::string& context) {
  const char* cause = archive_error_string(a);
  return {Code::invalid, context + ": " + (cause != nullptr ? cause : "damaged archive")};
}

// Omits the root, "." and empty components, so that none can make a joined path absolute.
std::vector<std::string> path_components(const fs::path& path) {
  std::vector<std::string> out;
  for (const fs::path& part : path.relative_path()) {
    if (!part.empty() && part != ".") out.push_back(part);
  }
  return out;
}

// Creates and opens `relative` below `base`, following no link in it.
Result<UniqueFd> open_directory(const fs::path& base, const fs::path& relative) {
  std::error_code ec;
  fs::create_directories(base, ec);
  UniqueFd fd(::open(base.c_str(), O_PATH | O_DIRECTORY | O_CLOEXEC));
  if (!fd) return errno_error(ec ? ec.value() : errno, "failed to open " + base.string());
  const std::string context = "failed to create directory " + (base / relative).string();
  for (const fs::path& part : relative) {
    if (::mkdirat(fd.get(), part.c_str(), 0777) != 0 && errno != EEXIST)
      return errno_error(errno, context);
    fd.reset(::openat(fd.get(), part.c_str(), O_PATH | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC));
    if (!fd) return errno_error(errno, context);
  }
  return fd;
}

Result<void> extract_file(archive* a, int directory, const fs::path& relative, mode_t mode) {
  const std::string context = "failed to write " + relative.string();
  const fs::path name = relative.filename();
  struct stat existing {};
  if (::fstatat(directory, name.c_str(), &existing, AT_SYMLINK_NOFOLLOW) == 0) {
    const bool regular = S_ISREG(existing.st_mode);
    // Only the user may choose a device or FIFO, by naming it as the target.
    if (S_ISLNK(existing.st_mode) || (!regular && relative.has_parent_path())) {
      return Error{Code::invalid, context + ": it exists and is not a regular file"};
    }
    // Writing in place would change the file's other hard links, or keep its setuid bit.
    const bool replace = existing.st_nlink > 1 || (existing.st_mode & (S_ISUID | S_ISGID)) != 0;
    if (regular && replace && ::unlinkat(directory, name.c_str(), 0) != 0) {
      return errno_error(errno, context);
    }
  }
  const int fd = ::openat(directory, name.c_str(),
                          O_WRONLY | O_CREAT | O_TRUNC | O_NOFOLLOW | O_CLOEXEC, mode & 0777U);
  if (fd < 0) return errno_error(errno, context);
  const int status = archive_read_data_into_fd(a, fd);
  if (::close(fd) != 0) return errno_error(errno, context);
  if (status == ARCHIVE_OK) return {};
  const int error = archive_errno(a);
  return error == ENOSPC || error == EDQUOT ? errno_error(error, context)
                                            : archive_error(a, context);
}

Result<void> extract_entry(archive* a, archive_entry* entry, const std::vector<std::string>& prefix,
                           const fs::path& target) {
  const char* name = archive_entry_pathname(entry);
  if (name == nullptr) return archive_error(a, "failed to read the name of an archive entry");
  const std::vector<std::string> parts = path_components(name);
  const auto [unmatched, rest] = std::ranges::mismatch(prefix, parts);
  if (unmatched != prefix.end() || std::find(rest, parts.end(), "..") != parts.end()) {
    return Error{Code::invalid, "failed to extract \"" + std::string(name) +
                                    "\": it is outside the requested path"};
  }
  const bool is_directory = archive_entry_filetype(entry) == AE_IFDIR;
  if (archive_entry_hardlink(entry) != nullptr ||
      (!is_directory && archive_entry_filetype(entry) != AE_IFREG)) {
    print_err("warning: skipping symlink, hard link or special file: \"{}\"\n", name);
    return {};
  }
  fs::path relative = target.filename();
  for (auto part = rest; part != parts.end(); ++part) relative /= *part;
  const fs::path base = target.has_parent_path() ? target.parent_path() : ".";
  SKIFF_TRY(const UniqueFd directory,
            open_directory(base, is_directory ? relative : relative.parent_path()));
  if (is_directory) return {};
  return extract_file(a, directory.get(), relative, archive_entry_perm(entry));
}

// Reads the output of `tar cf - SOURCE` from `fd` until end of file, and extracts `source` as
// `target`. The archive is untrusted (CVE-2019-1002101, CVE-2019-11246): only directories and
// regular files are created, without setuid, setgid or sticky bits; other entries are skipped with
// a warning on stderr. An entry outside `source`, or one that would be written through an existing
// symbolic link, is an error. Does not close `fd`.
Result<void> extract_archive(int fd, const std::string& source, const fs::path& target) {
  // tar strips everything up to the last ".." from entry names.
  std::vector<std::string> prefix = path_components(source);
  prefix.erase(prefix.begin(), std::find(prefix.rbegin(), prefix.rend(), "..").base());
  const std::unique_ptr<archive, int (*)(archive*)> reader(archive_read_new(), archive_read_free);
  archive_read_support_format_tar(reader.get());
  archive_read_support_format_empty(reader.get());  // tar failed, and reports why itself
  int status = archive_read_open_fd(reader.get(), fd, kCopyChunkBytes);
  archive_entry* entry = nullptr;
  if (status == ARCHIVE_OK) status = archive_read_next_header(reader.get(), &entry);
  // A name that is not ASCII causes a warning in the C locale; its bytes are kept.
  while (status == ARCHIVE_OK || status == ARCHIVE_WARN) {
    SKIFF_CHECK(extract_entry(reader.get(), entry, prefix, target));
    status = archive_read_next_header(reader.get(), &entry);
  }
  if (status != ARCHIVE_EOF) return archive_error(reader.get(), "failed to read the archive");
  for (char padding[4096]; ::read(fd, padding, sizeof padding) > 0;) {
  }
  return {};
}

ArchivePacker::ArchivePacker(fs::path root, std::string name)
    : archive_(archive_write_new(), archive_write_free) {
  pending_.emplace_back(std::move(root), std::move(name));
  const auto append = [](archive*, void* output, const void* bytes, std::size_t size) {
    static_cast<std::string*>(output)->append(static_cast<const char*>(bytes), size);
    return static_cast<la_ssize_t>(size);
  };
  // Unlike pax, the GNU format stores names as bytes, whatever the locale.
  archive_write_set_format_gnutar(archive_.get());
  archive_write_set_bytes_per_block(archive_.get(), 0);
  archive_write_open(archive_.get(), &output_, nullptr, append, nullptr);
}

Result<std::string> ArchivePacker::next() {
  while (output_.empty() && archive_) {
    if (remaining_ > 0) {
      SKIFF_CHECK(write_data());
    } else if (!pending_.empty()) {
      SKIFF_CHECK(write_header());
    } else {
      archive_.reset();
    }
  }
  return std::exchange(output_, "");
}

Result<void> ArchivePacker::write_header() {
  const bool is_root = current_.empty();
  const auto [path, name] = std::move(pending_.back());
  pending_.pop_back();
  current_ = path;
  const std::string context = "failed to read " + path.string();
  struct stat st {};
  if (::fstatat(AT_FDCWD, path.c_str(), &st, is_root ? 0 : AT_SYMLINK_NOFOLLOW) != 0) {
    return errno_error(errno, context);
  }
  const std::unique_ptr<archive_entry, void (*)(archive_entry*)> entry(archive_entry_new(),
                                                                       archive_entry_free);
  std::error_code ec;
  if (S_ISDIR(st.st_mode)) {
    for (fs::directory_iterator it(path, ec), end; !ec && it != end; it.increment(ec)) {
      pending_.emplace_back(it->path(), name + "/" + it->path().filename().string());
    }
  } else if (S_ISLNK(st.st_mode)) {
    archive_entry_set_symlink(entry.get(), fs::read_symlink(path, ec).c_str());
  } else if (S_ISREG(st.st_mode)) {
    file_ = std::ifstream(path, std::ios::binary);
    if (!file_) return errno_error(errno, context);
    remaining_ = st.st_size;
  } else {
    print_err("warning: skipping special file: \"{}\"\n", path.string());
    return {};
  }
  if (ec) return errno_error(ec.value(), context);
  archive_entry_set_pathname(entry.get(), name.c_str());
  archive_entry_set_mode(entry.get(), st.st_mode);
  archive_entry_set_size(entry.get(), remaining_);
  if (archive_write_header(archive_.get(), entry.get()) >= ARCHIVE_WARN) return {};
  return archive_error(archive_.get(), "failed to archive " + path.string());
}

Result<void> ArchivePacker::write_data() {
  std::string chunk(static_cast<std::size_t>(std::min(remaining_, kCopyChunkBytes)), '\0');
  if (!file_.read(chunk.data(), std::ssize(chunk))) {
    return Error{Code::invalid, "failed to read " + current_.string() + ": unexpected end of file"};
  }
  remaining_ -= std::ssize(chunk);
  if (archive_write_data(archive_.get(), chunk.data(), chunk.size()) >= 0) return {};
  return archive_error(archive_.get(), "failed to archive " + current_.string());
}

// [[NAMESPACE/]POD:]PATH
struct FileSpec {
  std::string ns;
  std::string pod;
  std::string path;
};

Result<FileSpec> parse_file_spec(const std::string& text) {
  FileSpec out;
  const std::size_t colon = text.find(':');
  if (colon == std::string::npos || text.starts_with('/') || text.starts_with('.')) {
    out.path = text;
    return out;
  }
  out.pod = text.substr(0, colon);
  out.path = text.substr(colon + 1);
  if (const std::size_t slash = out.pod.find('/'); slash != std::string::npos) {
    out.ns = out.pod.substr(0, slash);
    out.pod = out.pod.substr(slash + 1);
  }
  // "$UNSET:/etc/hosts" must not name a local file.
  if (out.pod.empty() || out.pod.find('/') != std::string::npos) {
    return bad_request(fmt::format("invalid file \"{}\": expected [[NAMESPACE/]POD:]PATH", text));
  }
  return out;
}

std::string base_name(std::string path) {
  while (path.size() > 1 && path.ends_with('/')) path.pop_back();
  return path.substr(path.rfind('/') + 1);
}

Task<Result<int>> copy_to_pod(Session* s, PodContainer container, std::string from, FileSpec to) {
  std::error_code ec;
  if (!fs::exists(from, ec)) co_return bad_request(from + " doesn't exist in local filesystem");
  Output quiet{.quiet = true, .raw = false};
  const std::vector<std::string> test = {"test", "-d", to.path};
  SKIFF_CO_TRY(const int test_exit_code, co_await run_in_pod(s, container, test, nullptr, &quiet));
  if (test_exit_code == 0 || to.path.ends_with('/'))
    to.path += "/" + base_name(fs::absolute(from, ec));
  const std::size_t slash = to.path.rfind('/');
  const std::string parent = slash == std::string::npos ? "." : to.path.substr(0, slash + 1);
  ArchivePacker packer(from, to.path.substr(slash + 1));
  const Input input = [&]() -> Task<Result<std::string>> { co_return packer.next(); };
  Output output{.raw = false};
  const std::vector<std::string> unpack = {"tar", "-xmf", "-", "-C", parent};
  co_return co_await run_in_pod(s, container, unpack, input, &output);
}

// Closes `fd` on the pool's thread, which unblocks the sender when extraction fails.
Task<void> extract_in_pool(Env env, UniqueFd fd, std::string source, fs::path target,
                           Result<void>* result) {
  co_await env.blocking->run([&] {
    *result = extract_archive(fd.get(), source, target);
    fd.reset();
  });
}

Task<Result<int>> copy_from_pod(Session* s, PodContainer container, FileSpec from, std::string to) {
  // The base name becomes part of the target, so it must not be ".." or empty.
  if (base_name(from.path) == ".." || base_name(from.path).empty()) from.path += "/.";
  fs::path target = to;
  std::error_code ec;
  if (to.ends_with('/') || fs::is_directory(to, ec)) target /= base_name(from.path);
  // libarchive pulls its input, so it runs on another thread and reads from a socket.
  int sockets[2];
  if (::socketpair(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0, sockets) != 0) {
    co_return errno_error(errno, "failed to create a socket pair");
  }
  UniqueFd reader(sockets[0]), writer(sockets[1]);
  Result<void> extracted;
  TaskGroup group(s->env.executor);
  group.spawn("extract", extract_in_pool(s->env, std::move(reader), from.path, target, &extracted));
  Output output{.raw = false};
  output.sink = [fd = writer.get()](std::string_view bytes) -> Result<void> {
    while (!bytes.empty()) {
      const ssize_t n = ::send(fd, bytes.data(), bytes.size(), MSG_NOSIGNAL);
      if (n < 0 && errno != EINTR) return errno_error(errno, "failed to extract the archive");
      if (n > 0) bytes.remove_prefix(static_cast<std::size_t>(n));
    }
    return {};
  };
  const std::vector<std::string> pack = {"tar", "cf", "-", from.path};
  const Result<int> code = co_await run_in_pod(s, container, pack, nullptr, &output);
  writer.reset();  // the end of the archive
  co_await group.join();
  if (!extracted) co_return unavailable(extracted.error().message);
  co_return code;
}

}  // namespace

Task<Result<int>> run_cp(Session* s) {
  if (s->request.arguments.size() != 2)
    co_return bad_request("source and destination are required");
  SKIFF_CO_TRY(const FileSpec from, parse_file_spec(s->request.arguments[0]));
  SKIFF_CO_TRY(const FileSpec to, parse_file_spec(s->request.arguments[1]));
  if (from.pod.empty() == to.pod.empty()) {
    co_return bad_request(fmt::format("one of src or dest must be a {} file specification",
                                      to.pod.empty() ? "remote" : "local"));
  }
  const FileSpec& remote = from.pod.empty() ? to : from;
  if (from.path.empty() || to.path.empty()) co_return bad_request("filepath can not be empty");
  if (!remote.ns.empty()) s->ns = remote.ns;
  SKIFF_CO_TRY(const PodContainer container,
               co_await find_live_container(s, "pods/" + remote.pod, "exec into"));
  if (from.pod.empty()) co_return co_await copy_to_pod(s, container, from.path, to);
  co_return co_await copy_from_pod(s, container, from, to.path);
}

}  // namespace skiff::kubectl
