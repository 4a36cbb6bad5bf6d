// Decides whether a peer's certificate is trusted, by the rules of Go's crypto/x509 and crypto/tls.
// Every TLS connection and verify_chain() use it. See docs/decisions/0097-certificate-paths.md.
#pragma once

#include <cstdint>
#include <memory>
#include <optional>
#include <set>
#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "skiff/lib/pki/certificate.hpp"

struct x509_st;  // OpenSSL's X509

namespace skiff::pki {

// Anybody can send a server certificates, and OpenSSL takes half a millisecond to decode each.
inline constexpr long kMaxClientChainBytes = 16 * 1024;

struct ParsedCertificate;

struct VerifyOptions {
  WallTime when;
  Purpose purpose = Purpose::any;
  // The DNS name or IP address, without brackets, that the leaf must have as an alternative name.
  std::optional<std::string> host = std::nullopt;
  std::size_t max_intermediates = 100;
};

// Trusted certificates: roots, intermediate CAs or the peer's own. Threads may share a const one.
class TrustStore {
 public:
  // For a CERTIFICATE block that is not a valid certificate. Upstream skips it in the CAs of
  // servers, and fails in those of clients.
  enum class IfInvalid : std::uint8_t { skip, fail };

  // Other text and other kinds of block are ignored. Code::invalid if `pem` has no certificate.
  Result<void> add_pem(std::string_view pem, IfInvalid if_invalid = IfInvalid::skip);
  // Adds the host's CAs, if it has any. SSL_CERT_FILE replaces its bundle, and SSL_CERT_DIR its
  // directories. Fails if SSL_CERT_FILE is unusable and no other CA is found. Blocks.
  Result<void> add_system();

  // In the order in which they were added, each once.
  std::vector<Certificate> certificates() const;
  std::vector<x509_st*> native_handles() const;  // owned by this store

  // `chain` is the leaf, then possible intermediates in any order. Fails with Code::unauthorized
  // and the cause, as one line of text. Tries at most 100 issuers. With Purpose::client, the path
  // must also pass OpenSSL's verifier.
  Result<void> verify(std::span<x509_st* const> chain, const VerifyOptions& options) const;

 private:
  Result<void> add_der(std::string_view der);

  std::vector<std::shared_ptr<const ParsedCertificate>> roots_;
  std::set<std::string> digests_;  // SHA-256 of each root
};

}  // namespace skiff::pki
