#include "config/frames.hpp"

#include <sys/socket.h>

#include <cerrno>
#include <cstring>

#include "skiff/lib/linux/descriptor_passing.hpp"

namespace skiff::ingress {
namespace {

constexpr std::size_t kMaxFrameBytes = 512 * 1024 * 1024;
constexpr std::size_t kReadBytes = 64 * 1024;

Error peer_exited() { return {Code::unavailable, "the peer process has exited"}; }

}  // namespace

Task<Result<void>> FrameSocket::send(ConfigFrame value, int fd) {
  std::string text(4, '\0');
  api::append_json(text, api::encode_record(value));
  const auto size = static_cast<std::uint32_t>(text.size() - 4);
  std::memcpy(text.data(), &size, sizeof size);
  std::string_view remaining = text;
  while (!remaining.empty()) {
    const ssize_t n = sys::send_with_descriptors(socket_.native_handle(), remaining,
                                                 std::span(&fd, fd >= 0 ? 1 : 0));
    if (n > 0) {
      remaining.remove_prefix(static_cast<std::size_t>(n));
      fd = -1;  // the descriptor is sent with the first byte
    } else if (errno == EAGAIN) {
      boost::system::error_code ec;
      co_await socket_.async_wait(asio::posix::descriptor_base::wait_write, error_into(ec));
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
    auto [n, passed] = sys::receive_with_descriptors(socket_.native_handle(),
                                                     std::span<char>(*into).subspan(offset), 1);
    const int error_number = n < 0 ? errno : 0;
    if (!passed.empty()) *fd = passed.front().release();
    into->resize(offset + static_cast<std::size_t>(std::max<ssize_t>(n, 0)));
    if (n == 0 || (n < 0 && error_number != EAGAIN && error_number != EINTR))
      co_return peer_exited();
    if (error_number != EAGAIN) continue;
    boost::system::error_code ec;
    co_await socket_.async_wait(asio::posix::descriptor_base::wait_read, error_into(ec));
    if (ec) co_return peer_exited();
  }
  co_return Result<void>{};
}

Task<Result<FrameSocket::Frame>> FrameSocket::receive() {
  Frame frame;
  std::string head;
  SKIFF_CO_CHECK(co_await read(&head, 4, &frame.fd));
  std::uint32_t size = 0;
  std::memcpy(&size, head.data(), sizeof size);
  if (size > kMaxFrameBytes) co_return Error{Code::too_large, "a frame is too long"};
  std::string text;
  SKIFF_CO_CHECK(co_await read(&text, size, &frame.fd));
  SKIFF_CO_TRY(frame.value,
               api::parse_record<ConfigFrame>(text, api::ParseLimits{.max_bytes = kMaxFrameBytes}));
  co_return frame;
}

}  // namespace skiff::ingress
