// A client of HTTP/2 without TLS (RFC 9113 section 3.3), as gRPC servers behind a proxy speak it.
// Requests to one server share a connection, as many as it allows. Belongs to the loop.
#pragma once

#include "skiff/http/bodies.hpp"

namespace skiff::http {

// Bytes of each response that are buffered until the caller reads them.
inline constexpr std::uint32_t kH2cWindowBytes = 256 * 1024;

class H2cClient {
 public:
  // Connections run in `group`, which is joined before this goes. Of `options` count the times and
  // max_header_bytes.
  H2cClient(Env env, TaskGroup& group, ClientOptions options);
  ~H2cClient();

  // As begin_request(), for a host that is a number. Destroying the stream takes the request back.
  // Code::unavailable: none of it was sent.
  Task<Result<std::unique_ptr<RequestStream>>> begin(ClientRequest request,
                                                     std::optional<std::size_t> length);

 private:
  struct State;
  std::unique_ptr<State> state_;
};

}  // namespace skiff::http
