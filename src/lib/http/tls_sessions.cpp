// Session resumption for clients (RFC 8446 section 2.2), which saves both sides the signatures and
// the verification of certificates.
#include <openssl/ssl.h>

#include "pem.hpp"
#include "tls_context.hpp"

namespace skiff::http {

struct TlsContext::SessionCache {
  using SessionPtr = std::unique_ptr<SSL_SESSION, OpensslFree<SSL_SESSION_free>>;
  struct Entry {
    SessionPtr session;
    WallTime verified;  // when the server's certificate was verified
    WallTime expires;
  };
  // Attached to each connection, because a ticket arrives after the handshake.
  struct Destination {
    std::shared_ptr<SessionCache> cache;
    std::string server;
    WallTime verified;
  };

  static int destination_index() {
    static const int index = SSL_get_ex_new_index(
        0, nullptr, nullptr, nullptr, [](void*, void* data, CRYPTO_EX_DATA*, int, long, void*) {
          delete static_cast<Destination*>(data);
        });
    return index;
  }

  // Tickets of resumed sessions are not kept: the certificate would never be verified again.
  static int on_ticket(SSL* ssl, SSL_SESSION* session) {
    constexpr std::size_t kMaxEntries = 64;
    constexpr auto kMaxAge = 1h;
    const auto* to = static_cast<Destination*>(SSL_get_ex_data(ssl, destination_index()));
    const X509* certificate = SSL_SESSION_get0_peer(session);
    if (to == nullptr || certificate == nullptr || SSL_session_reused(ssl) == 1) return 0;
    // Resuming TLS 1.2 has no forward secrecy, and fails with many servers that use OpenSSL.
    if (SSL_version(ssl) < TLS1_3_VERSION) return 0;
    const WallTime expires =
        std::min<WallTime>(to->verified + kMaxAge, time_of(X509_get0_notAfter(certificate)));
    // A copy, because OpenSSL invalidates the session of a connection that ends without an alert.
    SessionPtr copy(SSL_SESSION_dup(session));
    if (!copy) return 0;
    auto& entries = to->cache->by_server;
    entries[to->server] = {std::move(copy), to->verified, expires};
    if (entries.size() > kMaxEntries) {
      entries.erase(
          std::ranges::min_element(entries, {}, [](const auto& e) { return e.second.expires; }));
    }
    return 0;
  }

  std::map<std::string, Entry> by_server;
};

void TlsContext::cache_sessions() {
  sessions_ = std::make_shared<SessionCache>();
  SSL_CTX_set_session_cache_mode(context_, SSL_SESS_CACHE_CLIENT | SSL_SESS_CACHE_NO_INTERNAL);
  SSL_CTX_sess_set_new_cb(context_, SessionCache::on_ticket);
}

void TlsContext::resume(ssl_st& ssl, const std::string& server, WallTime now) const {
  auto* to = new SessionCache::Destination{sessions_, server, now};
  if (SSL_set_ex_data(&ssl, SessionCache::destination_index(), to) != 1) delete to;
  const auto found = sessions_->by_server.find(server);
  if (found == sessions_->by_server.end()) return;
  if (now < found->second.verified || now >= found->second.expires) {
    sessions_->by_server.erase(found);
    return;
  }
  const SessionCache::SessionPtr copy(SSL_SESSION_dup(found->second.session.get()));
  if (copy) SSL_set_session(&ssl, copy.get());
}

void TlsContext::forget_session(const ssl_st& ssl) const {
  const void* to = SSL_get_ex_data(&ssl, SessionCache::destination_index());
  if (to == nullptr) return;
  sessions_->by_server.erase(static_cast<const SessionCache::Destination*>(to)->server);
}

bool offers_session(const ssl_st& ssl) noexcept { return SSL_get_session(&ssl) != nullptr; }

}  // namespace skiff::http
