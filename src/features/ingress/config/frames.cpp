#include "config/frames.hpp"

#include <sys/socket.h>

#include <boost/asio/redirect_error.hpp>
#include <cerrno>
#include <cstring>

namespace skiff::ingress {
namespace {

constexpr std::size_t kMaxFrameBytes = 512 * 1024 * 1024;
constexpr std::size_t kReadBytes = 64 * 1024;

Error peer_exited() { return {Code::unavailable, "the peer process has exited"}; }

// Control message space for one file descriptor.
union Control {
  cmsghdr header;
  char bytes[CMSG_SPACE(sizeof(int))];
};

ssize_t send_some(int socket, std::string_view bytes, int fd) {
  iovec buffer{const_cast<char*>(bytes.data()), bytes.size()};
  msghdr message{};
  message.msg_iov = &buffer;
  message.msg_iovlen = 1;
  Control control{};
  if (fd >= 0) {
    message.msg_control = control.bytes;
    message.msg_controllen = sizeof control.bytes;
    cmsghdr* header = CMSG_FIRSTHDR(&message);
    header->cmsg_level = SOL_SOCKET;
    header->cmsg_type = SCM_RIGHTS;
    header->cmsg_len = CMSG_LEN(sizeof fd);
    std::memcpy(CMSG_DATA(header), &fd, sizeof fd);
  }
  return ::sendmsg(socket, &message, MSG_NOSIGNAL);
}

ssize_t receive_some(int socket, char* into, std::size_t size, int* fd) {
  iovec buffer{into, size};
  msghdr message{};
  message.msg_iov = &buffer;
  message.msg_iovlen = 1;
  Control control{};
  message.msg_control = control.bytes;
  message.msg_controllen = sizeof control.bytes;
  const ssize_t n = ::recvmsg(socket, &message, MSG_CMSG_CLOEXEC);
  for (cmsghdr* h = n > 0 ? CMSG_FIRSTHDR(&message) : nullptr; h != nullptr;
       h = CMSG_NXTHDR(&message, h)) {
    if (h->cmsg_type == SCM_RIGHTS) std::memcpy(fd, CMSG_DATA(h), sizeof *fd);
  }
  return n;
}

}  // namespace

Task<Result<void>> FrameSocket::send(ConfigFrame value, int fd) {
  std::string text(4, '\0');
  api::append_json(text, api::encode_record(value));
  const auto size = static_cast<std::uint32_t>(text.size() - 4);
  std::memcpy(text.data(), &size, sizeof size);
  std::string_view remaining = text;
  while (!remaining.empty()) {
    const ssize_t n = send_some(socket_.native_handle(), remaining, fd);
    if (n > 0) {
      remaining.remove_prefix(static_cast<std::size_t>(n));
      fd = -1;  // the descriptor is sent with the first byte
    } else if (errno == EAGAIN) {
      boost::system::error_code ec;
      co_await socket_.async_wait(asio::posix::descriptor_base::wait_write,
                                  asio::redirect_error(asio::use_awaitable, ec));
      if (ec) co_return peer_exited();
    } else if (errno != EINTR) {
      co_return peer_exited();
    }
  }
  co_return Result<void>{};
}

Task<Result<void>> FrameSocket::read(std::string* into, std::size_t size, int* fd) {
  while (into->size() < size) {
    const std::size_t offset = into->size();
    into->resize(std::min(size, offset + kReadBytes));
    const ssize_t n =
        receive_some(socket_.native_handle(), into->data() + offset, into->size() - offset, fd);
    const int error_number = n < 0 ? errno : 0;
    into->resize(offset + static_cast<std::size_t>(std::max<ssize_t>(n, 0)));
    if (n == 0 || (n < 0 && error_number != EAGAIN && error_number != EINTR))
      co_return peer_exited();
    if (error_number != EAGAIN) continue;
    boost::system::error_code ec;
    co_await socket_.async_wait(asio::posix::descriptor_base::wait_read,
                                asio::redirect_error(asio::use_awaitable, ec));
    if (ec) co_return peer_exited();
  }
  co_return Result<void>{};
}

Task<Result<FrameSocket::Frame>> FrameSocket::receive() {
  Frame frame;
  std::string head;
  const Result<void> header_read = co_await read(&head, 4, &frame.fd);
  if (!header_read) co_return header_read.error();
  std::uint32_t size = 0;
  std::memcpy(&size, head.data(), sizeof size);
  if (size > kMaxFrameBytes) co_return Error{Code::too_large, "a frame is too long"};
  std::string text;
  const Result<void> body_read = co_await read(&text, size, &frame.fd);
  if (!body_read) co_return body_read.error();
  api::ParseLimits limits;
  limits.max_bytes = kMaxFrameBytes;
  SKIFF_CO_TRY(frame.value, api::parse_record<ConfigFrame>(text, limits));
  co_return frame;
}

}  // namespace skiff::ingress
