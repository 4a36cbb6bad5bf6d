// kubectl cp: copies files to and from containers, using tar in the container's image.
#include <sys/socket.h>

#include <cerrno>
#include <filesystem>

#include "cmd/cp_archive.hpp"
#include "skiff/lib/base/unique_fd.hpp"
#include "streams.hpp"

namespace skiff::kubectl {
namespace {

namespace fs = std::filesystem;

// [[NAMESPACE/]POD:]PATH
struct FileSpec {
  std::string ns;
  std::string pod;
  std::string path;
};

FileSpec parse_file_spec(const std::string& text) {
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
  return out;
}

std::string base_name(std::string path) {
  while (path.size() > 1 && path.ends_with('/')) path.pop_back();
  return path.substr(path.rfind('/') + 1);
}

Task<Result<int>> copy_to_pod(Session* s, std::string from, FileSpec to) {
  std::error_code ec;
  if (!fs::exists(from, ec)) co_return bad_request(from + " doesn't exist in local filesystem");
  Output quiet{.quiet = true, .raw = false};
  const std::vector<std::string> test = {"test", "-d", to.path};
  const auto test_exit_code = co_await run_in_pod(s, to.pod, test, nullptr, &quiet);
  if (!test_exit_code) co_return test_exit_code.error();
  if (*test_exit_code == 0 || to.path.ends_with('/'))
    to.path += "/" + base_name(fs::absolute(from, ec));
  const std::size_t slash = to.path.rfind('/');
  const std::string parent = slash == std::string::npos ? "." : to.path.substr(0, slash + 1);
  ArchivePacker packer(from, to.path.substr(slash + 1));
  Result<std::string> packed = std::string();
  Input input(s->env.executor, [&] {
    packed = packer.next();
    return packed ? *packed : std::string();
  });
  Output output{.raw = false};
  const std::vector<std::string> unpack = {"tar", "-xmf", "-", "-C", parent};
  const Result<int> code = co_await run_in_pod(s, to.pod, unpack, &input, &output);
  if (!packed) co_return packed.error();
  co_return code;
}

// Closes `fd` on the pool's thread, which unblocks the sender when extraction fails.
Task<void> extract_in_pool(Env env, UniqueFd fd, std::string source, fs::path target,
                           Result<void>* result) {
  co_await env.blocking->run([&] {
    *result = extract_archive(fd.get(), source, target);
    fd.reset();
  });
}

Task<Result<int>> copy_from_pod(Session* s, FileSpec from, std::string to) {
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
  const Result<int> code = co_await run_in_pod(s, from.pod, pack, nullptr, &output);
  writer.reset();  // the end of the archive
  co_await group.join();
  if (!extracted) co_return extracted.error();
  co_return code;
}

}  // namespace

Task<Result<int>> run_cp(Session* s) {
  if (s->request.arguments.size() != 2)
    co_return bad_request("source and destination are required");
  const FileSpec from = parse_file_spec(s->request.arguments[0]);
  const FileSpec to = parse_file_spec(s->request.arguments[1]);
  if (from.pod.empty() == to.pod.empty()) {
    co_return bad_request("one of src or dest must be a local file specification");
  }
  const FileSpec& remote = from.pod.empty() ? to : from;
  if (from.path.empty() || to.path.empty()) co_return bad_request("filepath can not be empty");
  if (!remote.ns.empty()) s->ns = remote.ns;
  SKIFF_CO_CHECK(co_await choose_container(s, remote.pod));
  if (from.pod.empty()) co_return co_await copy_to_pod(s, from.path, to);
  co_return co_await copy_from_pod(s, from, to.path);
}

}  // namespace skiff::kubectl
