#include "server/node_logs.hpp"

#include <fcntl.h>
#include <linux/openat2.h>
#include <sys/stat.h>

#include <filesystem>
#include <set>

#include "skiff/base/unique_fd.hpp"
#include "skiff/linux/system.hpp"

namespace skiff::kubelet {
namespace {

struct NodeLog {
  UniqueFd file;  // empty for a directory
  std::size_t size = 0;
  std::string listing;
};

// The format of Go's file server, which clients parse.
std::string directory_listing(int directory) {
  std::set<std::string> names;
  std::error_code ec;
  const std::string path = "/proc/self/fd/" + std::to_string(directory);
  for (const auto& entry : std::filesystem::directory_iterator(path, ec)) {
    const bool nested = std::filesystem::is_directory(entry.symlink_status(ec));
    names.insert(http::percent_encode(entry.path().filename().string()) + (nested ? "/" : ""));
  }
  std::string out = "<!doctype html>\n<pre>\n";
  for (const std::string& name : names) out += "<a href=\"" + name + "\">" + name + "</a>\n";
  return out + "</pre>\n";
}

Result<NodeLog> open_node_log(const std::string& root, const std::string& path) {
  const UniqueFd top(::open(root.c_str(), O_PATH | O_DIRECTORY | O_CLOEXEC));
  if (!top) return errno_error(errno, root);
  // O_PATH, because opening a FIFO blocks and opening a device has side effects.
  const int fd = sys::real_system().open_at(top.get(), path.c_str(), O_PATH, 0,
                                            RESOLVE_BENEATH | RESOLVE_NO_MAGICLINKS);
  const UniqueFd found(fd);
  struct stat status {};
  if (!found || ::fstat(fd, &status) != 0) return errno_error(found ? errno : -fd, path);
  NodeLog out;
  if (S_ISDIR(status.st_mode)) {
    out.listing = directory_listing(fd);
    return out;
  }
  if (!S_ISREG(status.st_mode)) return invalid(path + ": not a regular file");
  out.file.reset(::open(("/proc/self/fd/" + std::to_string(fd)).c_str(), O_RDONLY | O_CLOEXEC));
  if (!out.file) return errno_error(errno, path);
  out.size = static_cast<std::size_t>(status.st_size);
  return out;
}

}  // namespace

Task<void> serve_node_log(Env env, std::string root, const http::Request* request,
                          http::Exchange* exchange) {
  if (root.empty()) {
    exchange->respond(http::Response::text(405, "the logs endpoint is disabled\n"));
    co_return;
  }
  if (request->query.find("query") != nullptr) {
    exchange->respond(http::Response::text(400, "log queries are not supported; name a file\n"));
    co_return;
  }
  const std::string path = "." + request->path.substr(std::string_view("/logs").size());
  auto open = [&] { return open_node_log(root, path); };
  Result<NodeLog> log = co_await env.blocking->run(std::move(open));
  if (!log) {
    const int status = log.error().code == Code::not_found ? 404 : 403;
    exchange->respond(http::Response::text(status, log.error().message + "\n"));
    co_return;
  }
  if (!log->file) {
    http::Buffers body;
    body.emplace_back(std::move(log->listing));
    exchange->respond(http::Response::make(200, "text/html; charset=utf-8", std::move(body)));
    co_return;
  }
  http::Response head = http::Response::make(200, "text/plain; charset=utf-8", {});
  if (!co_await exchange->start(std::move(head))) co_return;
  for (std::size_t left = log->size; left > 0;) {
    std::string chunk(std::min<std::size_t>(left, 64 << 10), '\0');
    auto read = [&] { return ::read(log->file.get(), chunk.data(), chunk.size()); };
    const ssize_t count = co_await env.blocking->run(std::move(read));
    if (count < 0) exchange->abort();
    if (count <= 0) break;
    chunk.resize(static_cast<std::size_t>(count));
    left -= chunk.size();
    http::Buffers body;
    body.emplace_back(std::move(chunk));
    if (!co_await exchange->write(std::move(body))) break;
  }
}

}  // namespace skiff::kubelet
