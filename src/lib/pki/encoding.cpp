// Digests and token encodings.
#include <openssl/crypto.h>
#include <openssl/sha.h>

#include "openssl.hpp"
#include "skiff/lib/base/text.hpp"

namespace skiff::pki {

std::string sha256(std::string_view bytes) {
  std::string digest(SHA256_DIGEST_LENGTH, '\0');
  SHA256(reinterpret_cast<const unsigned char*>(bytes.data()), bytes.size(),
         reinterpret_cast<unsigned char*>(digest.data()));
  return digest;
}

std::string sha256_hex(std::string_view bytes) { return to_hex(sha256(bytes)); }

std::string to_hex(std::string_view bytes) { return skiff::to_hex(bytes); }

bool constant_time_equal(std::string_view a, std::string_view b) noexcept {
  // The lengths of tokens are no secret.
  return a.size() == b.size() && CRYPTO_memcmp(a.data(), b.data(), a.size()) == 0;
}

std::string random_token(Random& random, std::size_t bytes) {
  std::vector<std::uint8_t> raw(bytes);
  random.fill(raw);
  return to_hex({reinterpret_cast<const char*>(raw.data()), raw.size()});
}

}  // namespace skiff::pki
