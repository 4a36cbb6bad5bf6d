// Wrappers for OpenSSL contexts and sessions, so that only .cpp files include OpenSSL.
#pragma once

#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <string_view>

#include "skiff/lib/base/clock.hpp"
#include "skiff/lib/http/message.hpp"
#include "skiff/lib/http/tls.hpp"
#include "skiff/lib/pki/trust_store.hpp"

struct ssl_st;
struct ssl_ctx_st;

namespace skiff::http {

class ParsedIdentity;

struct SslFree {
  void operator()(ssl_st* ssl) const noexcept;
};
using SslPtr = std::unique_ptr<ssl_st, SslFree>;

// Immutable once made: live replacement means a new one for new connections. Threads may share a
// server's context, but not a client's, which caches sessions.
class TlsContext {
 public:
  // Checks only the default identity. The others are parsed when a client asks for them, and a bad
  // one fails that handshake; see check_identity().
  static Result<std::shared_ptr<const TlsContext>> for_server(const TlsServerOptions& options);
  static Result<std::shared_ptr<const TlsContext>> for_client(const TlsClientOptions& options);
  ~TlsContext();
  TlsContext(const TlsContext&) = delete;
  TlsContext& operator=(const TlsContext&) = delete;

  // A server's identity for the SNI name `name`, or its default.
  const TlsIdentity& identity_for(std::string_view name) const;
  // Makes a session ask for a client certificate if the options say so for `name`.
  void request_certificate(ssl_st* session, std::string_view name) const;

  // Creates sessions that verify certificates at `now`, or at our own certificate's start if the
  // clock is earlier and therefore wrong.
  SslPtr server_session(WallTime now) const;
  // `host` is the expected server name, unless the options override it. With a `port`, an earlier
  // session with that server is resumed if its certificate was verified within the last hour.
  Result<SslPtr> client_session(WallTime now, const std::string& host,
                                std::uint16_t port = 0) const;
  // Discards the earlier session with the server of `ssl`.
  void forget_session(const ssl_st& ssl) const;

  // Fills `info` with the results of the handshake.
  void describe(const ssl_st& ssl, WallTime now, ConnectionInfo& info) const;

 private:
  explicit TlsContext(ssl_ctx_st* context) : context_(context) {}
  WallTime check_time(WallTime now) const { return now < not_before_ ? not_before_ : now; }

  struct CaNames;
  struct SessionCache;
  void cache_sessions();
  void resume(ssl_st& ssl, const std::string& server, WallTime now) const;
  Result<void> add_names(const TlsServerOptions& options);
  void describe_requested_certificate(const ssl_st& ssl, ConnectionInfo& info) const;

  ssl_ctx_st* context_;
  // A server keeps only PEM text, because the ingress proxy has thousands of ports and identities.
  TlsIdentity default_identity_;
  std::map<std::string, std::shared_ptr<const TlsIdentity>> by_name_;
  std::shared_ptr<const ParsedIdentity> client_identity_;  // may be null
  std::map<std::string, std::shared_ptr<const CaNames>, std::less<>> certificate_requests_;
  std::shared_ptr<SessionCache> sessions_;  // of a client
  WallTime not_before_{};                   // our own certificate's start
  bool reports_chains_ = false;             // see TlsServerOptions::other_client_ca_pem
  std::string expected_name_;
  std::shared_ptr<const pki::TrustStore> trusted_;  // null if peers are not verified
};

// The SNI name, in lower case, of the ClientHello that `bytes` start with. It is "" if there is
// none or the bytes are not TLS, and nullopt if more bytes are needed.
std::optional<std::string> server_name_in_hello(std::string_view bytes);
// Before the handshake: makes a server ask for a certificate, and accept any or none.
void request_any_certificate(ssl_st& ssl) noexcept;
// After the handshake: the client's certificates, leaf first; "" if it has sent none.
std::string client_chain_pem(const ssl_st& ssl);
// Before the handshake: makes a server select no application protocol.
void decline_alpn(ssl_st& ssl) noexcept;
// Before the handshake: makes a client offer only HTTP/2.
void offer_http2(ssl_st& ssl) noexcept;
// Before the handshake: a client will try to resume an earlier session.
bool offers_session(const ssl_st& ssl) noexcept;
// After the handshake: both sides have chosen HTTP/2 (ALPN, RFC 7301).
bool speaks_http2(const ssl_st& ssl) noexcept;

// The newest entry of OpenSSL's error queue as text; empties the queue.
std::string tls_error_text();

}  // namespace skiff::http
