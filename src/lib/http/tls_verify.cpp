#include "tls_verify.hpp"

#include <openssl/ssl.h>

namespace skiff::http {
namespace {

// Owned by a session.
struct PeerCheck {
  std::shared_ptr<const pki::TrustStore> trusted;
  pki::VerifyOptions options;
  std::optional<std::string> failure;
};

int peer_check_index() {
  static const int index = SSL_get_ex_new_index(
      0, nullptr, nullptr, nullptr, [](void*, void* data, CRYPTO_EX_DATA*, int, long, void*) {
        delete static_cast<PeerCheck*>(data);
      });
  return index;
}

PeerCheck* peer_check_of(const SSL& ssl) {
  return static_cast<PeerCheck*>(SSL_get_ex_data(&ssl, peer_check_index()));
}

bool is_trusted_peer(PeerCheck& check, const X509_STORE_CTX* store) noexcept {
  try {
    std::vector<X509*> chain{X509_STORE_CTX_get0_cert(store)};
    const STACK_OF(X509)* presented = X509_STORE_CTX_get0_untrusted(store);  // with the leaf
    for (int i = 1; i < sk_X509_num(presented); ++i) chain.push_back(sk_X509_value(presented, i));
    const Result<void> verified = check.trusted->verify(chain, check.options);
    if (!verified) check.failure = verified.error().message;
    return verified.has_value();
  } catch (const std::exception&) {  // it must not unwind through OpenSSL
    return false;
  }
}

int verify_peer(X509_STORE_CTX* store, void* /*argument*/) {
  auto* ssl =
      static_cast<SSL*>(X509_STORE_CTX_get_ex_data(store, SSL_get_ex_data_X509_STORE_CTX_idx()));
  PeerCheck* check = peer_check_of(*ssl);
  const bool trusted = check != nullptr && is_trusted_peer(*check, store);
  // This becomes the session's verification result, which its tickets keep.
  X509_STORE_CTX_set_error(store, trusted ? X509_V_OK : X509_V_ERR_CERT_REJECTED);
  if (trusted) return 1;
  if (SSL_is_server(ssl) == 0) return 0;
  // A ticket would preserve the failure, even if its cause is only a clock that is corrected.
  SSL_set_num_tickets(ssl, 0);
  return 1;
}

}  // namespace

void install_verifier(ssl_ctx_st& context) noexcept {
  SSL_CTX_set_cert_verify_callback(&context, verify_peer, nullptr);
}

void expect_peer(ssl_st& ssl, std::shared_ptr<const pki::TrustStore> trusted,
                 pki::VerifyOptions options) {
  auto* check = new PeerCheck{std::move(trusted), std::move(options), std::nullopt};
  if (SSL_set_ex_data(&ssl, peer_check_index(), check) != 1) delete check;
}

std::optional<std::string> verification_failure(const ssl_st& ssl) {
  const PeerCheck* check = peer_check_of(ssl);
  if (check != nullptr && check->failure) return check->failure;
  const long result = SSL_get_verify_result(&ssl);
  if (result == X509_V_OK) return std::nullopt;
  return X509_verify_cert_error_string(result);
}

}  // namespace skiff::http
