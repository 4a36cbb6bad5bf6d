#include "skiff/lib/pki/stub_request.hpp"

#include <openssl/pem.h>

#include "openssl.hpp"

namespace skiff::pki {
namespace {

EVP_PKEY* generate_pod_key(std::string_view type) {
  if (type == "RSA3072") return EVP_PKEY_Q_keygen(nullptr, nullptr, "RSA", std::size_t{3072});
  if (type == "RSA4096") return EVP_PKEY_Q_keygen(nullptr, nullptr, "RSA", std::size_t{4096});
  if (type == "ECDSAP256") return EVP_PKEY_Q_keygen(nullptr, nullptr, "EC", "P-256");
  if (type == "ECDSAP384") return EVP_PKEY_Q_keygen(nullptr, nullptr, "EC", "P-384");
  if (type == "ECDSAP521") return EVP_PKEY_Q_keygen(nullptr, nullptr, "EC", "P-521");
  return type == "ED25519" ? EVP_PKEY_Q_keygen(nullptr, nullptr, "ED25519") : nullptr;
}

bool is_ed25519(const EVP_PKEY* key) { return EVP_PKEY_is_a(key, "ED25519") == 1; }

bool is_pod_key(const EVP_PKEY* key) {
  const int bits = EVP_PKEY_get_bits(key);
  if (EVP_PKEY_is_a(key, "RSA") == 1) return bits == 3072 || bits == 4096;
  return is_ed25519(key) || coordinate_size(key) != 0;
}

}  // namespace

Result<StubRequest> make_stub_request(std::string_view key_type) {
  init_openssl();
  const PkeyPtr key(generate_pod_key(key_type));
  ERR_clear_error();
  if (!key) return invalid("failed to generate a key of type " + std::string(key_type));
  const RequestPtr request(X509_REQ_new());
  const EVP_MD* digest = is_ed25519(key.get()) ? nullptr : EVP_sha256();
  ensure_openssl(request && X509_REQ_set_pubkey(request.get(), key.get()) == 1 &&
                     X509_REQ_sign(request.get(), key.get(), digest) > 0,
                 "sign a request");
  const BioPtr pem = memory_bio(), der = memory_bio();
  ensure_openssl(
      PEM_write_bio_PrivateKey(pem.get(), key.get(), nullptr, nullptr, 0, nullptr, nullptr) == 1 &&
          i2d_X509_REQ_bio(der.get(), request.get()) == 1,
      "encode a request");
  return StubRequest{text_of(pem.get()), text_of(der.get())};
}

Result<PublicKey> verify_stub_request(std::string_view der) {
  init_openssl();
  const unsigned char* in = octets(der);
  const RequestPtr request(d2i_X509_REQ(nullptr, &in, static_cast<long>(der.size())));
  PkeyPtr key(request ? X509_REQ_get_pubkey(request.get()) : nullptr);
  const bool supported = key && is_pod_key(key.get());
  const bool verified = supported && X509_REQ_verify(request.get(), key.get()) == 1;
  ERR_clear_error();
  if (!key || in != octets(der) + der.size())
    return invalid("must be a PKCS #10 request in DER form");
  if (!supported) {
    return invalid(
        "the key must be Ed25519, ECDSA P-256, P-384 or P-521, or RSA with 3072 or 4096 bits");
  }
  if (!verified) return invalid("the request is not signed with its own key");
  return to_public_key(std::move(key));
}

}  // namespace skiff::pki
