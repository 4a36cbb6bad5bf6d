// Keys, digests and signed tokens. Generated keys are ECDSA P-256. Supplied keys may also be P-384,
// P-521, or RSA with 2048 to 8192 bits.
#pragma once

#include <memory>
#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "skiff/lib/base/random.hpp"
#include "skiff/lib/base/result.hpp"

namespace skiff::pki {

// A public key. Copies share the data.
class PublicKey {
 public:
  // "-----BEGIN PUBLIC KEY-----" (SubjectPublicKeyInfo), or the key of a certificate.
  static Result<PublicKey> from_pem(std::string_view pem);
  // The public half of every key in `pem`, which holds public or private keys. Fails if there is
  // none, or if one is unreadable or of an unsupported type.
  static Result<std::vector<PublicKey>> all_from_pem(std::string_view pem);
  std::string to_pem() const;
  // base64url of SHA-256 over the DER form: what the API server puts into a token's `kid`.
  std::string id() const;
  // The curve point's coordinates, base64url without padding, for a JSON Web Key (RFC 7518
  // section 6.2.1). Empty for an RSA key.
  struct Point {
    std::string x;
    std::string y;
  };
  Point point() const;

  struct Impl;
  const Impl& impl() const noexcept { return *impl_; }
  explicit PublicKey(std::shared_ptr<const Impl> impl) : impl_(std::move(impl)) {}

 private:
  std::shared_ptr<const Impl> impl_;
};

// A private key. Copies share the data.
class PrivateKey {
 public:
  // From `random`: the same seed gives the same key.
  static PrivateKey generate(Random& random);
  // PKCS#8, SEC 1 or PKCS#1, unencrypted.
  static Result<PrivateKey> from_pem(std::string_view pem);
  std::string to_pem() const;  // SEC 1 or PKCS#1
  PublicKey public_key() const;

  struct Impl;
  const Impl& impl() const noexcept { return *impl_; }
  explicit PrivateKey(std::shared_ptr<const Impl> impl) : impl_(std::move(impl)) {}

 private:
  std::shared_ptr<const Impl> impl_;
};

// For data that arrives in parts.
class Sha256 {
 public:
  Sha256();
  ~Sha256();
  void update(std::string_view data);
  std::string finish();  // 64 lower-case digits; call once

 private:
  struct Context;
  std::unique_ptr<Context> context_;
};

std::string sha256(std::string_view bytes);      // 32 raw bytes
std::string sha256_hex(std::string_view bytes);  // 64 lower-case digits

// Constant-time comparison, for tokens and passwords.
bool constant_time_equal(std::string_view a, std::string_view b) noexcept;

// `bytes` random bytes as lower-case hex.
std::string random_token(Random& random, std::size_t bytes = 16);

// A JSON Web Token (RFC 7519) in compact form, signed with the key's algorithm (RS256, ES256,
// ES384 or ES512); `kid` is the key's id().
// `claims_json` is the payload, a JSON object.
std::string sign_token(const PrivateKey& key, std::string_view claims_json);

struct VerifiedToken {
  std::string header_json;
  std::string claims_json;
  std::string key_id;  // ID of the key that verified the token
};
// Verifies the signature against each key, always with that key's algorithm, regardless of the
// header. The caller must validate the claims (issuer, audience, times). Fails with
// Code::unauthorized if no key matches.
Result<VerifiedToken> verify_token(std::string_view token, std::span<const PublicKey> keys);

}  // namespace skiff::pki
