// The HTTP client's connections: the idle pool, and the reader for a connection in use.
#pragma once

#include <map>
#include <memory>
#include <string>
#include <vector>

#include "parser.hpp"
#include "skiff/lib/base/isolated_calls.hpp"
#include "skiff/lib/http/bodies.hpp"
#include "skiff/lib/http/proxy.hpp"
#include "sockets.hpp"
#include "stream.hpp"

namespace skiff::http {

// Internal header with the URL of require_proxy(), or "" after allow_proxy(). Its name is invalid
// on the wire.
inline constexpr std::string_view kProxyAllowed = ":proxy-allowed";

struct Pool {
  Pool(Env e, ClientOptions o) : env(std::move(e)), options(std::move(o)) {}

  struct IdleConnection {
    std::unique_ptr<Stream> stream;
    TimePoint since;
  };

  Env env;
  ClientOptions options;
  // By host and port. A client that retries gets the answer that came too late for it before.
  IsolatedCalls lookups{env, 30s};
  Scratch scratch;
  std::shared_ptr<const TlsContext> tls;                    // null until the first HTTPS request
  std::map<std::string, std::vector<IdleConnection>> idle;  // by origin, the latest used last
  std::uint64_t generation = 0;                             // of the TLS settings
  TimePoint last_sweep;                                     // of expired connections in `idle`

  void use_tls(std::shared_ptr<const TlsContext> created);
  Task<Result<void>> make_tls();
  std::unique_ptr<Stream> take(const std::string& origin);  // null: connect
  void release_connection(const std::string& origin, std::unique_ptr<Stream> stream,
                          std::uint64_t tls_generation);
  Task<Result<std::vector<Endpoint>>> look_up(Url url);
  Task<Result<std::unique_ptr<Stream>>> connect_tcp(Url url);
  Task<Result<std::unique_ptr<Stream>>> connect(Url url, std::optional<ProxyServer> proxy,
                                                bool may_resume = true);
};

class ResponseReader final : public RequestStream {
 public:
  // `generation` is the pool's from before the stream was connected or taken.
  ResponseReader(std::shared_ptr<Pool> pool, std::string origin, std::unique_ptr<Stream> stream,
                 std::uint64_t generation, bool no_body);

  // Sends `out`, and reads the response header, which also reports errors in sending.
  Task<Result<void>> exchange(Outgoing out);
  // Sends only the header; the body will follow through write().
  Task<void> send_header(std::string header, bool chunked);
  bool has_received() const noexcept { return has_received_; }  // any byte was received

  int status() const noexcept override { return parser_->status(); }
  const Headers& headers() const noexcept override { return parser_->headers(); }
  Task<Result<std::string>> read() override { return read_up_to(0); }
  // Reads into a buffer of `limit` bytes if that exceeds the usual one, and expects_more().
  Task<Result<std::string>> read_up_to(std::size_t limit);
  // Whether the next read is tried without waiting.
  bool expects_more() const noexcept;
  Task<Result<std::string>> read_all(std::size_t limit) override;
  std::unique_ptr<ByteStream> upgraded() override;
  Task<Result<void>> write(std::string part) override;
  Task<Result<void>> finish() override;
  Task<Result<void>> responded() override { return exchange({}); }

 private:
  Task<IoResult> receive() { return stream_->read_some(pool_->scratch.input); }
  Result<void> parse(IoResult read) { return parse(read, pool_->scratch.input); }
  Result<void> parse(IoResult read, std::span<const char> buffer);
  ParseStatus feed(std::string_view bytes);
  ParseStatus feed_once(std::string_view bytes);
  void completed();
  Task<Result<void>> send_part(Outgoing out);

  std::shared_ptr<Pool> pool_;
  std::string origin_;
  std::unique_ptr<Stream> stream_;  // null once the response is complete, unless it is an upgrade
  std::unique_ptr<ResponseParser> parser_;
  std::string input_;  // read but not parsed
  std::uint64_t generation_;
  bool no_body_;
  bool chunked_ = false;  // the request's body
  bool sending_ = false;  // the request body is unfinished
  bool has_received_ = false;
  std::size_t run_bytes_ = 0;  // of the reads that filled their buffer, since the last wait
  bool complete_ = false;
};

}  // namespace skiff::http
