// Digests and token encodings.
#include <openssl/crypto.h>
#include <openssl/sha.h>

#include "openssl.hpp"
#include "skiff/lib/base/text.hpp"

namespace skiff::pki {

struct Sha256::Context {
  MdCtxPtr md{EVP_MD_CTX_new()};
};

Sha256::Sha256() : context_(std::make_unique<Context>()) {
  ensure_openssl(EVP_DigestInit_ex(context_->md.get(), EVP_sha256(), nullptr) == 1, "start a hash");
}
Sha256::~Sha256() = default;

void Sha256::update(std::string_view data) {
  EVP_DigestUpdate(context_->md.get(), data.data(), data.size());
}

std::string Sha256::finish() {
  std::string digest(SHA256_DIGEST_LENGTH, '\0');
  EVP_DigestFinal_ex(context_->md.get(), writable_octets(digest), nullptr);
  return to_hex(digest);
}

std::string sha256(std::string_view bytes) {
  std::string digest(SHA256_DIGEST_LENGTH, '\0');
  SHA256(octets(bytes), bytes.size(), writable_octets(digest));
  return digest;
}

std::string sha256_hex(std::string_view bytes) { return to_hex(sha256(bytes)); }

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
