// Makes OpenSSL's handshake verify the peer with a pki::TrustStore.
#pragma once

#include <memory>
#include <optional>
#include <string>

#include "skiff/lib/pki/trust_store.hpp"

struct ssl_st;
struct ssl_ctx_st;

namespace skiff::http {

// Replaces OpenSSL's verification. A session of `context` then trusts nobody without
// expect_peer(). A client's handshake fails with an untrusted peer; a server's continues.
void install_verifier(ssl_ctx_st& context) noexcept;
// Before the handshake.
void expect_peer(ssl_st& ssl, std::shared_ptr<const pki::TrustStore> trusted,
                 pki::VerifyOptions options);
// After the handshake, also a resumed one: why the peer's certificate was refused, if it was.
std::optional<std::string> verification_failure(const ssl_st& ssl);

}  // namespace skiff::http
