// Selects the server certificate by SNI (RFC 6066 section 3).
#include <openssl/ssl.h>

#include <algorithm>
#include <cctype>

#include "skiff/base/text.hpp"
#include "tls_context.hpp"

namespace skiff::http {

// OpenSSL calls this before it chooses a certificate. The session goes on with the other context,
// which differs in nothing but its identity.
static int choose_identity(SSL* ssl, int* /*alert*/, void* argument) {
  const char* name = SSL_get_servername(ssl, TLSEXT_NAMETYPE_host_name);
  if (name == nullptr) return SSL_TLSEXT_ERR_NOACK;
  const auto* context = static_cast<const TlsContext*>(argument);
  const TlsContext* other = context->for_name(name);
  if (other != nullptr) other->take_over(ssl);
  return SSL_TLSEXT_ERR_OK;
}

Result<void> check_identity(const TlsIdentity& identity) {
  constexpr std::size_t kMaxPemBytes = 64 * 1024;
  if (identity.certificate_pem.size() + identity.key_pem.size() > kMaxPemBytes) {
    return Error{Code::too_large, "the certificates and the key exceed 64 KiB"};
  }
  TlsServerOptions options;
  options.identity = identity;
  SKIFF_CHECK(TlsContext::for_server(options));
  return {};
}

Result<void> TlsContext::add_names(const TlsServerOptions& options) {
  for (const auto& [name, identity] : options.by_name) {
    TlsServerOptions own;
    own.identity = identity;
    own.client_ca_pem = options.client_ca_pem;
    auto context = for_server(own);
    if (!context) return annotate(context.error(), name);
    by_name_.emplace(name, std::move(*context));
  }
  if (by_name_.empty()) return {};
  // The caller keeps this object alive until the handshake completes.
  SSL_CTX_set_tlsext_servername_callback(context_, choose_identity);
  SSL_CTX_set_tlsext_servername_arg(context_, this);
  return {};
}

void TlsContext::take_over(ssl_st* session) const { SSL_set_SSL_CTX(session, context_); }

const TlsContext* TlsContext::for_name(std::string_view name) const {
  std::string wanted = lower(name);
  if (wanted.ends_with('.')) wanted.pop_back();
  auto found = by_name_.find(wanted);
  const std::size_t dot = wanted.find('.');
  if (found == by_name_.end() && dot != std::string::npos && dot > 0) {
    found = by_name_.find("*" + wanted.substr(dot));
  }
  return found == by_name_.end() ? nullptr : found->second.get();
}

}  // namespace skiff::http
