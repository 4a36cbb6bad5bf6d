// Routes the connections of a TLS server by their SNI name (RFC 6066 section 3), before the
// handshake, so that one port can carry HTTPS and other protocols. Use only on the event loop;
// connection threads do not support it.
#pragma once

#include <functional>
#include <memory>
#include <string>

#include "skiff/lib/base/env.hpp"
#include "skiff/lib/http/byte_stream.hpp"

namespace skiff::http {

struct Pool;

enum class TlsAction : std::uint8_t {
  serve,                   // HTTPS
  serve_with_certificate,  // the same; sets ConnectionInfo::unverified_chain_pem if there is one
  pass_through,            // relay() gets the encrypted bytes, from the ClientHello on
  terminate,               // relay() gets the decrypted bytes; no ALPN protocol is selected
  reject,
};

struct RawConnection {
  const ConnectionInfo* info = nullptr;
  TlsAction action = TlsAction::pass_through;
  ByteStream* bytes = nullptr;
  std::function<void()> mark_authenticated;  // as in Exchange
};

// A server's Handler may also implement this.
class TlsRouter {
 public:
  virtual ~TlsRouter() = default;
  // Whether the other methods apply to a new connection. If so, ConnectionInfo::server_name is set
  // for any SNI name, in lower case, and is "" if the client sends none.
  virtual bool routes_port(std::uint16_t local_port) const = 0;
  virtual TlsAction route(const ConnectionInfo& connection) const = 0;
  // Called after the handshake of serve_with_certificate. False closes the connection.
  virtual bool admits(const ConnectionInfo& connection) = 0;
  // `connection` is valid until this returns, which closes it. Cancelled when the server stops.
  virtual Task<void> relay(const RawConnection* connection) = 0;
};

// Opens plain TCP connections. Must outlive its calls; the streams may outlive it.
class Dialer {
 public:
  explicit Dialer(Env env);
  // `authority` is "10.42.0.7:80" or "[fd00::7]:80". Has no timeout. Fails with Code::unavailable,
  // or with Code::bad_request if `authority` is invalid.
  Task<Result<std::unique_ptr<ByteStream>>> connect(std::string authority);
  // Takes over `fd`, a connected stream socket.
  std::unique_ptr<ByteStream> adopt(int fd);

 private:
  std::shared_ptr<Pool> pool_;
};

}  // namespace skiff::http
