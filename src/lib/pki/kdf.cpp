#include "skiff/lib/pki/kdf.hpp"

#include <openssl/hmac.h>

#include "openssl.hpp"

namespace skiff::pki {

std::string derive_key(std::string_view secret, std::string_view salt) {
  constexpr int kIterations = 600'000;
  init_openssl();
  std::string key(32, '\0');
  ensure_openssl(PKCS5_PBKDF2_HMAC(secret.data(), static_cast<int>(secret.size()), octets(salt),
                                   static_cast<int>(salt.size()), kIterations, EVP_sha256(),
                                   static_cast<int>(key.size()), writable_octets(key)) == 1,
                 "derive a key");
  return key;
}

std::string hmac(std::string_view key, std::string_view message) {
  init_openssl();
  std::string out(32, '\0');
  ensure_openssl(HMAC(EVP_sha256(), key.data(), static_cast<int>(key.size()), octets(message),
                      message.size(), writable_octets(out), nullptr) != nullptr,
                 "compute an HMAC");
  return out;
}

}  // namespace skiff::pki
