// Selects the server certificate, and whether to ask for the client's, by SNI (RFC 6066 section 3).
#include <openssl/err.h>
#include <openssl/pem.h>
#include <openssl/ssl.h>

#include <algorithm>

#include "pem.hpp"
#include "skiff/lib/base/text.hpp"
#include "tls_context.hpp"
#include "tls_identity.hpp"

namespace skiff::http {

struct TlsContext::CaNames {
  ~CaNames() { sk_X509_NAME_pop_free(list, X509_NAME_free); }
  STACK_OF(X509_NAME) * list = sk_X509_NAME_new_null();
};

static std::string canonical_server_name(std::string_view name) {
  if (name.ends_with('.')) name.remove_suffix(1);
  return lower(name);
}

// The entry for `name`, or else for the wildcard that covers it; null if there is none.
template <class Map>
static auto find_by_server_name(const Map& map, std::string_view name) {
  const std::string wanted = canonical_server_name(name);
  auto found = map.find(wanted);
  const std::size_t dot = wanted.find('.');
  if (found == map.end() && dot != std::string::npos && dot > 0) {
    found = map.find("*" + wanted.substr(dot));
  }
  return found == map.end() ? nullptr : found->second.get();
}

static int on_server_name(SSL* ssl, int* /*alert*/, void* argument) {
  const char* name = SSL_get_servername(ssl, TLSEXT_NAMETYPE_host_name);
  if (name == nullptr) return SSL_TLSEXT_ERR_NOACK;
  static_cast<const TlsContext*>(argument)->request_certificate(ssl, name);
  return SSL_TLSEXT_ERR_OK;
}

// OpenSSL calls this when it needs the certificate, so not for a resumed session.
static int choose_identity(SSL* ssl, void* argument) {
  // The session holds its identity, so that the cache knows that it is in use.
  using Held = std::shared_ptr<const ParsedIdentity>;
  static const int index = SSL_get_ex_new_index(
      0, nullptr, nullptr, nullptr, [](void*, void* data, CRYPTO_EX_DATA*, int, long, void*) {
        delete static_cast<Held*>(data);
      });
  const char* name = SSL_get_servername(ssl, TLSEXT_NAMETYPE_host_name);
  const auto* context = static_cast<const TlsContext*>(argument);
  const auto identity = ParsedIdentity::cached(context->identity_for(name == nullptr ? "" : name));
  if (!identity || !(*identity)->use_for(*ssl)) return 0;
  auto* previous = static_cast<Held*>(SSL_get_ex_data(ssl, index));  // before a HelloRetryRequest
  auto* held = new Held(*identity);
  delete (SSL_set_ex_data(ssl, index, held) == 1 ? previous : held);
  return 1;
}

Result<void> TlsContext::add_names(const TlsServerOptions& options) {
  default_identity_ = options.identity;
  by_name_ = options.by_name;
  // The caller keeps this object alive until the handshake completes.
  SSL_CTX_set_cert_cb(context_, choose_identity, this);
  for (const auto& [name, ca_pem] : options.request_certificate_for) {
    // The list is only a hint, and must fit into the handshake message.
    constexpr std::size_t kMaxListedCaBytes = 32 * 1024;
    const auto names = std::make_shared<CaNames>();
    certificate_requests_.emplace(name, names);
    if (ca_pem.size() > kMaxListedCaBytes) continue;
    SKIFF_TRY(const std::vector<X509Ptr> roots, read_certificates(ca_pem));
    for (const X509Ptr& root : roots) {
      sk_X509_NAME_push(names->list, X509_NAME_dup(X509_get_subject_name(root.get())));
    }
  }
  if (by_name_.empty() && certificate_requests_.empty()) return {};
  SSL_CTX_set_tlsext_servername_callback(context_, on_server_name);
  SSL_CTX_set_tlsext_servername_arg(context_, this);
  return {};
}

const TlsIdentity& TlsContext::identity_for(std::string_view name) const {
  const TlsIdentity* named = find_by_server_name(by_name_, name);
  return named == nullptr ? default_identity_ : *named;
}

void request_any_certificate(ssl_st& ssl) noexcept {
  SSL_set_verify(&ssl, SSL_VERIFY_PEER, nullptr);
  // A ticket does not keep the intermediate certificates.
  SSL_set_options(&ssl, SSL_OP_NO_TICKET);
  SSL_set_num_tickets(&ssl, 0);
}

void TlsContext::request_certificate(ssl_st* session, std::string_view name) const {
  const CaNames* names = find_by_server_name(certificate_requests_, name);
  if (names == nullptr) return;
  request_any_certificate(*session);
  SSL_set_client_CA_list(session, SSL_dup_CA_list(names->list));
}

void TlsContext::describe_requested_certificate(const ssl_st& ssl, ConnectionInfo& info) const {
  const char* name = SSL_get_servername(&ssl, TLSEXT_NAMETYPE_host_name);
  if (name == nullptr || find_by_server_name(certificate_requests_, name) == nullptr) return;
  info.server_name = canonical_server_name(name);
  info.unverified_chain_pem = client_chain_pem(ssl);
}

std::string client_chain_pem(const ssl_st& ssl) {
  X509* leaf = SSL_get0_peer_certificate(&ssl);
  if (leaf == nullptr) return "";
  const std::unique_ptr<BIO, OpensslFree<BIO_free_all>> pem(BIO_new(BIO_s_mem()));
  PEM_write_bio_X509(pem.get(), leaf);
  const STACK_OF(X509)* intermediates = SSL_get_peer_cert_chain(&ssl);
  for (int i = 0; i < sk_X509_num(intermediates); ++i) {
    PEM_write_bio_X509(pem.get(), sk_X509_value(intermediates, i));
  }
  char* text = nullptr;
  const long size = BIO_get_mem_data(pem.get(), &text);
  return std::string(text, static_cast<std::size_t>(size));
}

// Stores the name in the session's application data, and ends the handshake.
static int capture_server_name(SSL* ssl, int* /*alert*/, void* /*argument*/) {
  constexpr std::size_t kPrefixBytes =
      5;  // the list's length, and its only entry's type and length
  const unsigned char* data = nullptr;
  std::size_t size = 0;
  if (SSL_client_hello_get0_ext(ssl, TLSEXT_TYPE_server_name, &data, &size) == 1 &&
      size > kPrefixBytes && size - kPrefixBytes <= TLSEXT_MAXLEN_host_name &&
      data[3] * 256U + data[4] == size - kPrefixBytes) {
    const std::string_view name(reinterpret_cast<const char*>(data), size);
    *static_cast<std::string*>(SSL_get_app_data(ssl)) =
        canonical_server_name(name.substr(kPrefixBytes));
  }
  return SSL_CLIENT_HELLO_ERROR;
}

// A throwaway session parses the bytes, so fragmented records are read as in a real handshake.
std::optional<std::string> server_name_in_hello(std::string_view bytes) {
  static SSL_CTX* const context = [] {
    init_openssl();
    SSL_CTX* created = SSL_CTX_new(TLS_server_method());
    SKIFF_ENSURE(created != nullptr, "failed to create a TLS context");
    SSL_CTX_set_client_hello_cb(created, capture_server_name, nullptr);
    return created;
  }();
  const SslPtr ssl(SSL_new(context));
  SKIFF_ENSURE(ssl != nullptr, "failed to create a TLS session");
  BIO* source = BIO_new_mem_buf(bytes.data(), static_cast<int>(bytes.size()));
  SKIFF_ENSURE(source != nullptr, "failed to create an OpenSSL BIO");
  BIO_set_mem_eof_return(source, -1);  // the end means "try again"
  SSL_set_bio(ssl.get(), source, BIO_new(BIO_s_null()));
  std::string name;
  SSL_set_app_data(ssl.get(), &name);
  ERR_clear_error();
  const int error = SSL_get_error(ssl.get(), SSL_accept(ssl.get()));
  ERR_clear_error();
  if (error == SSL_ERROR_WANT_READ) return std::nullopt;
  return name;
}

}  // namespace skiff::http
