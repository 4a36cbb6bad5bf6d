// The HTTP/2 client: cleartext (h2c, RFC 9113 section 3.3) for http URLs, TLS for https. Use only
// on the event loop.
#pragma once

#include "skiff/lib/base/unique_fd.hpp"
#include "skiff/lib/http/bodies.hpp"

namespace skiff::http {

// Bytes of each response that are buffered until the caller reads them.
inline constexpr std::uint32_t kH2cWindowBytes = 256 * 1024;

// Requests to one server share a connection, up to its stream limit.
class H2cClient {
 public:
  // Connections run in `group` until they are idle; streams must not outlive this object. Only the
  // timeouts, `tls` and `max_header_bytes` of `options` are used.
  H2cClient(Env env, TaskGroup& group, ClientOptions options);
  ~H2cClient();

  // Like begin_request(), but the host must be an IP address. Destroying the stream cancels the
  // request. Code::unavailable means that nothing was sent.
  Task<Result<std::unique_ptr<RequestStream>>> begin(ClientRequest request,
                                                     std::optional<std::uint64_t> length);

 private:
  struct State;
  std::shared_ptr<State> state_;
};

// Begins one cleartext request, with a body of any length, on a connected `socket`.
// The stream owns the socket and uses it only while one of its methods is awaited, which one task
// at a time may do. There is no timeout. Fails with Code::bad_request if the URL is invalid.
Result<std::unique_ptr<RequestStream>> begin_h2c_request(const Executor& executor, UniqueFd socket,
                                                         const ClientRequest& request,
                                                         std::size_t max_header_bytes);

}  // namespace skiff::http
