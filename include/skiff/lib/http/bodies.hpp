// Streaming request bodies of unlimited size, for servers and clients. TCP and HTTP/2 flow control
// provide backpressure.
#pragma once

#include <memory>
#include <optional>
#include <string>

#include "skiff/lib/http/client.hpp"
#include "skiff/lib/http/server.hpp"

namespace skiff::http {

// A Handler that reads some requests' bodies itself.
class BodyHandler : public Handler {
 public:
  // Called when the header of a request with a body arrives. If it returns true, handle() starts
  // immediately, its Exchange is a BodyReader, and Limits::body_bytes and body_stall do not apply.
  // A body that arrived together with its header is in the request as usual.
  virtual bool reads_body(const Request& header) = 0;
};

// An additional interface of an Exchange whose request body is still arriving.
class BodyReader {
 public:
  virtual ~BodyReader() = default;
  virtual bool body_follows() const noexcept = 0;
  // Returns at least one byte, or "" at the end of the body. Another task may write the response
  // concurrently. Fails with Code::canceled if the client disconnected, and with Code::bad_request
  // if the body is malformed.
  virtual Task<Result<std::string>> read_body() = 0;
};

// An additional interface of an HTTP/2 Exchange.
class Http2Stream {
 public:
  virtual ~Http2Stream() = default;
  // Sets the response trailers. Call after start().
  virtual void set_trailers(Headers trailers) = 0;
  // Returns when the client cancels the request or disconnects.
  virtual Task<void> abandoned() = 0;
};

// A streaming request and its response, which may begin before the request ends. One task may write
// while another reads. Both must finish before this object is destroyed.
class RequestStream : public ResponseStream {
 public:
  // Returns when the connection has accepted the data; there is no timeout. Fails with
  // Code::unavailable if the server stopped reading, in which case its response may give the
  // reason.
  virtual Task<Result<void>> write(std::string part) = 0;
  virtual Task<Result<void>> finish() = 0;  // ends the request body
  // Waits for the response header. Must complete before the ResponseStream methods are used.
  virtual Task<Result<void>> responded() = 0;
  // HTTP/2 only: whether the response consists only of a header, and the trailers, which are
  // available once the body has been read.
  virtual bool header_only() const noexcept { return false; }
  virtual Headers trailers() const { return {}; }
};

// Sends the header of `request` on a new connection, ignoring its `body`. The body will have
// `length` bytes, or is chunked if `length` is unset. Fails like Client::stream. `client` must
// outlive the call.
Task<Result<std::unique_ptr<RequestStream>>> begin_request(Client* client, ClientRequest request,
                                                           std::optional<std::uint64_t> length);

}  // namespace skiff::http
