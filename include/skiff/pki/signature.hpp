// Verifies signatures of externally issued tokens (RFC 7518 section 3) with OpenSSL.
#pragma once

#include <memory>
#include <string_view>

#include "skiff/base/result.hpp"

namespace skiff::pki {

// Returns true for the supported algorithms: RS256 to RS512, PS256 to PS512, ES256 to ES512.
bool is_signing_algorithm(std::string_view name) noexcept;

// A public key from a JSON Web Key. Copies share the data.
class VerificationKey {
 public:
  // Numbers are big-endian bytes. RSA keys have 2048 to 16384 bits.
  static Result<VerificationKey> rsa(std::string_view modulus, std::string_view exponent);
  // `curve`: P-256, P-384 or P-521. The point has to lie on it.
  static Result<VerificationKey> ec(std::string_view curve, std::string_view x, std::string_view y);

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
