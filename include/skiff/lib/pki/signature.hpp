// JSON Web Signatures (RFC 7518 section 3), computed and verified with OpenSSL.
#pragma once

#include <map>
#include <memory>
#include <string>
#include <string_view>

#include "skiff/lib/pki/keys.hpp"

namespace skiff::pki {

// Returns true for the supported algorithms: RS256 to RS512, PS256 to PS512, ES256 to ES512.
bool is_signing_algorithm(std::string_view name) noexcept;

// The algorithm that skiff signs with for this type of key: RS256, ES256, ES384 or ES512.
std::string_view signing_algorithm(const PublicKey& key);
// Signs with that algorithm. Returns the signature in JWS form.
std::string sign_message(const PrivateKey& key, std::string_view message);
// The members of the key's JSON Web Key (RFC 7517) that depend on its type, including "alg".
std::map<std::string, std::string> json_web_key(const PublicKey& key);

// A public key from a JSON Web Key. Copies share the data.
class VerificationKey {
 public:
  // Numbers are big-endian bytes. RSA keys have 2048 to 16384 bits.
  static Result<VerificationKey> rsa(std::string_view modulus, std::string_view exponent);
  // `curve`: P-256, P-384 or P-521. The point has to lie on it.
  static Result<VerificationKey> ec(std::string_view curve, std::string_view x, std::string_view y);

  static VerificationKey of(const PublicKey& key);

  // Returns true if `signature` (in JWS form) is valid for `message`. Returns false if the
  // algorithm does not match the key type.
  bool verifies(std::string_view algorithm, std::string_view message,
                std::string_view signature) const;

 private:
  struct Impl;
  explicit VerificationKey(std::shared_ptr<const Impl> impl) : impl_(std::move(impl)) {}
  std::shared_ptr<const Impl> impl_;
};

}  // namespace skiff::pki
