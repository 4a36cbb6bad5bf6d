#include "image/host_protocol.hpp"

#include <fcntl.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <unistd.h>

#include <cerrno>

#include "skiff/lib/grpc/socket_path.hpp"
#include "skiff/node/runtime/image_host.hpp"
#include "skiff/node/runtime/runtime.hpp"

namespace skiff::runtime {
namespace {

Task<Result<UniqueFd>> connect_without_blocking(std::string path) {
  SKIFF_CO_TRY(UniqueFd socket, connect_to_service(path));
  if (::fcntl(socket.get(), F_SETFL, O_NONBLOCK) != 0) co_return errno_error(errno, path);
  co_return socket;
}

}  // namespace

void SentError::json_fields(api::JsonFields& f) {
  std::string reason(error.reason.name());
  f("code", api::Numbered{error.code, Code::canceled});
  f("message", error.message);
  f.omit_empty("reason", reason);
  if (!f.reading() || reason.empty()) return;
  if (reason == kRegistryCertificate.name()) error.reason = kRegistryCertificate;
  for (int number = 1; number <= EHWPOISON; ++number) {
    if (reason == ErrorReason::from_errno(number).name())
      error.reason = ErrorReason::from_errno(number);
  }
}

Result<UniqueFd> connect_to_service(const std::string& path) {
  SKIFF_TRY(const grpc::SocketAddress address, grpc::socket_address(path));
  const auto size = static_cast<socklen_t>(address.endpoint.size());
  UniqueFd socket(::socket(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0));
  if (socket && ::connect(socket.get(), address.endpoint.data(), size) == 0) return socket;
  return Error{Code::internal, errno_error(errno, "failed to connect to " + path).message};
}

http::Connector connector_to(std::string path) {
  return [path = std::move(path)] { return connect_without_blocking(path); };
}

Result<UniqueFd> listen_at(const std::string& path) {
  SKIFF_TRY(const grpc::SocketAddress address, grpc::socket_address(path));
  const auto size = static_cast<socklen_t>(address.endpoint.size());
  ::unlink(path.c_str());
  UniqueFd socket(::socket(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0));
  if (socket && ::bind(socket.get(), address.endpoint.data(), size) == 0 &&
      ::chmod(path.c_str(), 0600) == 0 && ::listen(socket.get(), SOMAXCONN) == 0) {
    return socket;
  }
  return errno_error(errno, "failed to listen on " + path);
}

}  // namespace skiff::runtime
