#include "tls_context.hpp"

#include <openssl/err.h>
#include <openssl/pem.h>
#include <openssl/ssl.h>
#include <openssl/x509v3.h>

#include "pem.hpp"
#include "skiff/lib/base/text.hpp"
#include "sockets.hpp"
#include "tls_identity.hpp"
#include "tls_verify.hpp"

namespace skiff::http {
namespace {

// The protocols of RFC 7301 that servers and clients support, in order of preference.
constexpr unsigned char kServerAlpn[] = "\x02h2\x08http/1.1";
constexpr unsigned char kClientAlpn[] = "\x08http/1.1";
// Go's order: AES-128 first, but ChaCha20 for a client that prefers it for lack of AES hardware.
constexpr const char* kAeadCiphers = "ECDHE+AESGCM+AES128:ECDHE+AESGCM:ECDHE+CHACHA20";
// Go's clients also offer these, for old servers.
constexpr const char* kCbcCiphers =
    "ECDHE-ECDSA-AES128-SHA:ECDHE-RSA-AES128-SHA:ECDHE-ECDSA-AES256-SHA:ECDHE-RSA-AES256-SHA";
constexpr long kSessionLifetime = 3600;  // seconds a session ticket is good for

// Set for the sessions of decline_alpn().
int no_alpn_index() {
  static const int index = SSL_get_ex_new_index(0, nullptr, nullptr, nullptr, nullptr);
  return index;
}

int select_alpn(SSL* ssl, const unsigned char** out, unsigned char* out_size,
                const unsigned char* in, unsigned in_size, void* /*arg*/) {
  if (SSL_get_ex_data(ssl, no_alpn_index()) != nullptr) return SSL_TLSEXT_ERR_NOACK;
  auto* chosen = const_cast<unsigned char*>(*out);
  if (SSL_select_next_proto(&chosen, out_size, kServerAlpn, sizeof kServerAlpn - 1, in, in_size) !=
      OPENSSL_NPN_NEGOTIATED) {
    return SSL_TLSEXT_ERR_ALERT_FATAL;
  }
  *out = chosen;
  return SSL_TLSEXT_ERR_OK;
}

// Whether a ClientHello extension lists `value`. Its 16-bit values follow `prefix` bytes of length.
bool client_lists(SSL* ssl, unsigned extension, std::size_t prefix, unsigned value) {
  const unsigned char* data = nullptr;
  std::size_t size = 0;
  if (SSL_client_hello_get0_ext(ssl, extension, &data, &size) != 1) return false;
  for (std::size_t i = prefix; i + 2 <= size; i += 2) {
    if (data[i] * 256U + data[i + 1] == value) return true;
  }
  return false;
}

// OpenSSL uses any acceptable key share that the client sends. P-384 takes several milliseconds of
// CPU time, so a client that also supports X25519 is asked for that instead. In TLS 1.2 the server
// chooses anyway, and the list also restricts certificates.
int prefer_x25519(SSL* ssl, int* /*alert*/, void* /*arg*/) {
  constexpr unsigned kX25519 = 29;  // RFC 8446 section 4.2.7
  if (client_lists(ssl, TLSEXT_TYPE_supported_versions, 1, TLS1_3_VERSION) &&
      client_lists(ssl, TLSEXT_TYPE_supported_groups, 2, kX25519)) {
    SSL_set1_groups_list(ssl, "X25519:P-256");
  }
  return SSL_CLIENT_HELLO_SUCCESS;
}

void set_common(SSL_CTX* context) {
  SSL_CTX_set_min_proto_version(context, TLS1_2_VERSION);
  SSL_CTX_set_cipher_list(context, kAeadCiphers);
  SSL_CTX_set_ciphersuites(
      context, "TLS_AES_128_GCM_SHA256:TLS_AES_256_GCM_SHA384:TLS_CHACHA20_POLY1305_SHA256");
  SSL_CTX_set1_groups_list(context, "X25519:P-256:P-384");
  SSL_CTX_set_options(context, SSL_OP_NO_RENEGOTIATION | SSL_OP_NO_COMPRESSION |
                                   SSL_OP_CIPHER_SERVER_PREFERENCE | SSL_OP_PRIORITIZE_CHACHA);
  // Idle connections give their buffers back; a record's header and body are read together.
  SSL_CTX_set_mode(context, SSL_MODE_RELEASE_BUFFERS | SSL_MODE_ENABLE_PARTIAL_WRITE |
                                SSL_MODE_ACCEPT_MOVING_WRITE_BUFFER);
  SSL_CTX_set_read_ahead(context, 1);
}

// If our own certificate came without its chain, OpenSSL completes it from these CAs.
void offer_as_own_issuers(SSL_CTX* context, const pki::TrustStore& cas) {
  X509_STORE* store = SSL_CTX_get_cert_store(context);
  for (X509* ca : cas.native_handles()) X509_STORE_add_cert(store, ca);
  X509_STORE_set_flags(store, X509_V_FLAG_PARTIAL_CHAIN);
  ERR_clear_error();
}

std::vector<std::string> name_entries(X509_NAME* name, int nid) {
  std::vector<std::string> values;
  for (int i = -1; (i = X509_NAME_get_index_by_NID(name, nid, i)) >= 0;) {
    unsigned char* utf8 = nullptr;
    const int size =
        ASN1_STRING_to_UTF8(&utf8, X509_NAME_ENTRY_get_data(X509_NAME_get_entry(name, i)));
    if (size < 0) continue;
    values.emplace_back(reinterpret_cast<char*>(utf8), static_cast<std::size_t>(size));
    OPENSSL_free(utf8);
  }
  return values;
}

ClientCertificate client_certificate(X509* x) {
  ClientCertificate c;
  X509_NAME* subject = X509_get_subject_name(x);
  auto names = name_entries(subject, NID_commonName);
  if (!names.empty()) c.common_name = std::move(names.back());  // the last, as in Go
  c.organizations = name_entries(subject, NID_organizationName);
  unsigned char* der = nullptr;
  if (const int size = i2d_X509(x, &der); size > 0) {
    c.der.assign(reinterpret_cast<char*>(der), static_cast<std::size_t>(size));
  }
  OPENSSL_free(der);
  c.not_after = time_of(X509_get0_notAfter(x));
  return c;
}

}  // namespace

void SslFree::operator()(ssl_st* ssl) const noexcept { SSL_free(ssl); }

TlsContext::~TlsContext() { SSL_CTX_free(context_); }

std::string tls_error_text() {
  const unsigned long code = ERR_peek_last_error();
  ERR_clear_error();
  if (code == 0) return "unknown TLS error";
  const char* reason = ERR_reason_error_string(code);
  return reason != nullptr ? reason : fmt::format("TLS error {}", code);
}

Result<std::shared_ptr<const TlsContext>> TlsContext::for_server(const TlsServerOptions& options) {
  init_openssl();
  SSL_CTX* context = SSL_CTX_new(TLS_server_method());
  SKIFF_ENSURE(context != nullptr, "failed to create a TLS context");
  std::shared_ptr<TlsContext> self(new TlsContext(context));
  set_common(context);
  SKIFF_TRY(const auto identity, ParsedIdentity::cached(options.identity));
  self->not_before_ = identity->not_before();
  // Resumption by tickets alone: the server keeps no state per client.
  SSL_CTX_set_session_cache_mode(context, SSL_SESS_CACHE_OFF);
  SSL_CTX_set_num_tickets(context, 1);
  SSL_CTX_set_timeout(context, kSessionLifetime);
  static constexpr unsigned char kSessionContext[] = "skiff";
  SSL_CTX_set_session_id_context(context, kSessionContext, sizeof kSessionContext - 1);
  SSL_CTX_set_client_hello_cb(context, prefer_x25519, nullptr);
  SSL_CTX_set_alpn_select_cb(context, select_alpn, nullptr);
  SSL_CTX_set_max_cert_list(context, pki::kMaxClientChainBytes);
  install_verifier(*context);
  if (!options.client_ca_pem.empty()) {
    const auto cas = std::make_shared<pki::TrustStore>();
    SKIFF_CHECK(cas->add_pem(options.client_ca_pem, pki::TrustStore::IfInvalid::fail));
    offer_as_own_issuers(context, *cas);
    for (X509* ca : cas->native_handles()) SSL_CTX_add_client_CA(context, ca);
    self->trusted_ = cas;
    SSL_CTX_set_verify(context, SSL_VERIFY_PEER, nullptr);
  }
  if (!options.other_client_ca_pem.empty()) {
    SKIFF_TRY(const auto others, read_certificates(options.other_client_ca_pem));
    for (const X509Ptr& ca : others) SSL_CTX_add_client_CA(context, ca.get());
    self->reports_chains_ = true;
  }
  SKIFF_CHECK(self->add_names(options));
  return std::shared_ptr<const TlsContext>(std::move(self));
}

Result<std::shared_ptr<const TlsContext>> TlsContext::for_client(const TlsClientOptions& options) {
  init_openssl();
  SSL_CTX* context = SSL_CTX_new(TLS_client_method());
  SKIFF_ENSURE(context != nullptr, "failed to create a TLS context");
  std::shared_ptr<TlsContext> self(new TlsContext(context));
  set_common(context);
  SSL_CTX_set_cipher_list(context, fmt::format("{}:{}", kAeadCiphers, kCbcCiphers).c_str());
  // As in Go, a server need not support RFC 5746. Many proxies that intercept TLS do not.
  SSL_CTX_set_options(context, SSL_OP_LEGACY_SERVER_CONNECT);
  // In TLS 1.2, the list also restricts the curve of the server's certificate.
  SSL_CTX_set1_groups_list(context, "X25519:P-256:P-384:P-521");
  if (!options.identity.empty()) {
    SKIFF_TRY(self->client_identity_, ParsedIdentity::parse(options.identity));
    self->not_before_ = self->client_identity_->not_before();
  }
  self->expected_name_ = options.server_name;
  if (!options.insecure_skip_verify) {
    const auto cas = std::make_shared<pki::TrustStore>();
    if (!options.ca_pem.empty()) SKIFF_CHECK(cas->add_pem(options.ca_pem));
    offer_as_own_issuers(context, *cas);
    if (options.ca_pem.empty() || options.trust_system_too) SKIFF_CHECK(cas->add_system());
    self->trusted_ = cas;
    install_verifier(*context);
    SSL_CTX_set_verify(context, SSL_VERIFY_PEER, nullptr);
  }
  SSL_CTX_set_alpn_protos(context, kClientAlpn, sizeof kClientAlpn - 1);
  self->cache_sessions();
  return std::shared_ptr<const TlsContext>(std::move(self));
}

void decline_alpn(ssl_st& ssl) noexcept { SSL_set_ex_data(&ssl, no_alpn_index(), &ssl); }

void offer_http2(ssl_st& ssl) noexcept {
  static constexpr unsigned char kHttp2[] = "\x02h2";
  SSL_set_alpn_protos(&ssl, kHttp2, sizeof kHttp2 - 1);
}

bool speaks_http2(const ssl_st& ssl) noexcept {
  const unsigned char* name = nullptr;
  unsigned size = 0;
  SSL_get0_alpn_selected(&ssl, &name, &size);
  return size == 2 && std::memcmp(name, "h2", 2) == 0;
}

SslPtr TlsContext::server_session(WallTime now) const {
  SslPtr ssl(SSL_new(context_));
  SKIFF_ENSURE(ssl != nullptr, "failed to create a TLS session");
  SSL_set_accept_state(ssl.get());
  if (reports_chains_) request_any_certificate(*ssl);
  if (trusted_) expect_peer(*ssl, trusted_, {check_time(now), pki::Purpose::client});
  return ssl;
}

Result<SslPtr> TlsContext::client_session(WallTime now, const std::string& host,
                                          std::uint16_t port) const {
  SslPtr ssl(SSL_new(context_));
  SKIFF_ENSURE(ssl != nullptr, "failed to create a TLS session");
  SSL_set_connect_state(ssl.get());
  if (client_identity_) SKIFF_CHECK(client_identity_->use_for(*ssl));
  const std::string& name = expected_name_.empty() ? host : expected_name_;
  // SNI has no trailing dot (RFC 6066 section 3), and Go's servers refuse one.
  const std::string sni = name.substr(0, name.find_last_not_of('.') + 1);
  if (!is_numeric(name)) SSL_set_tlsext_host_name(ssl.get(), sni.c_str());
  if (trusted_) expect_peer(*ssl, trusted_, {check_time(now), pki::Purpose::server, name});
  if (port != 0) resume(*ssl, fmt::format("{}:{}", host, port), check_time(now));
  return ssl;
}

void TlsContext::describe(const ssl_st& ssl, WallTime now, ConnectionInfo& info) const {
  info.tls_version = SSL_get_version(&ssl);
  if (!certificate_requests_.empty()) return describe_requested_certificate(ssl, info);
  X509* peer = SSL_get0_peer_certificate(&ssl);
  if (peer == nullptr) return;
  if (reports_chains_) info.unverified_chain_pem = client_chain_pem(ssl);
  std::optional<std::string> failure = verification_failure(ssl);
  ClientCertificate certificate = client_certificate(peer);
  // A resumed session carries the verification result of its first handshake, but the certificate
  // may have expired since.
  if (!failure && certificate.not_after < check_time(now)) failure = "certificate has expired";
  if (!failure) {
    info.client_certificate = std::move(certificate);
  } else {
    info.client_certificate_error = std::move(*failure);
  }
}

}  // namespace skiff::http
