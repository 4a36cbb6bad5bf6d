// OpenSSL's types behind owning pointers. Included by .cpp files only.
#pragma once

#include <openssl/bio.h>
#include <openssl/bn.h>
#include <openssl/err.h>
#include <openssl/evp.h>
#include <openssl/param_build.h>
#include <openssl/x509.h>
#include <openssl/x509v3.h>

#include <memory>
#include <string>
#include <string_view>

#include "skiff/lib/pki/certificate.hpp"

namespace skiff::pki {

template <auto Free>
struct OpensslFree {
  template <class T>
  void operator()(T* object) const noexcept {
    Free(object);
  }
};
using BioPtr = std::unique_ptr<BIO, OpensslFree<BIO_free_all>>;
using BnPtr = std::unique_ptr<BIGNUM, OpensslFree<BN_clear_free>>;
using ParamBuildPtr = std::unique_ptr<OSSL_PARAM_BLD, OpensslFree<OSSL_PARAM_BLD_free>>;
using ParamsPtr = std::unique_ptr<OSSL_PARAM, OpensslFree<OSSL_PARAM_free>>;
using CipherPtr = std::unique_ptr<EVP_CIPHER_CTX, OpensslFree<EVP_CIPHER_CTX_free>>;
using PkeyPtr = std::unique_ptr<EVP_PKEY, OpensslFree<EVP_PKEY_free>>;
using PkeyCtxPtr = std::unique_ptr<EVP_PKEY_CTX, OpensslFree<EVP_PKEY_CTX_free>>;
using MdCtxPtr = std::unique_ptr<EVP_MD_CTX, OpensslFree<EVP_MD_CTX_free>>;
using X509Ptr = std::unique_ptr<X509, OpensslFree<X509_free>>;
using RequestPtr = std::unique_ptr<X509_REQ, OpensslFree<X509_REQ_free>>;

struct PublicKey::Impl {
  PkeyPtr key;
};
struct PrivateKey::Impl {
  PkeyPtr key;
};
struct Certificate::Impl {
  X509Ptr x509;
};

// Call before any other use of OpenSSL, so that the host's configuration file is ignored.
void init_openssl();
// Throws, like SKIFF_ENSURE, on an OpenSSL failure that cannot be caused by external input.
void ensure_openssl(bool ok, const char* what);
BioPtr memory_bio();  // to write to
std::string text_of(BIO* bio);
// How many blocks start in `pem`, including damaged ones, which decode_pem() skips.
std::size_t count_pem_starts(std::string_view pem);
// The size in bytes of a coordinate on the key's curve; 0 unless that is P-256, P-384 or P-521.
std::size_t coordinate_size(const EVP_PKEY* key);
// A parameter of `key` as big-endian bytes, padded to `size` unless that is 0.
std::string key_parameter(const EVP_PKEY* key, const char* name, std::size_t size = 0);

inline const unsigned char* octets(std::string_view text) {
  return reinterpret_cast<const unsigned char*>(text.data());
}

inline unsigned char* writable_octets(std::string& text) {
  return reinterpret_cast<unsigned char*>(text.data());
}

// `decode` is a d2i function. Null if it fails, or if data follows the object.
template <class Pointer, class T>
Pointer decode_der(T* (*decode)(T**, const unsigned char**, long), std::string_view der) {
  const unsigned char* in = octets(der);
  Pointer out(decode(nullptr, &in, static_cast<long>(der.size())));
  ERR_clear_error();
  return in == octets(der) + der.size() ? std::move(out) : nullptr;
}

// `encode` is the i2d function for the type of `object`.
template <class T>
std::string to_der(int (*encode)(const T*, unsigned char**), const T* object) {
  unsigned char* bytes = nullptr;
  const int size = encode(object, &bytes);
  ensure_openssl(size > 0, "encode as DER");
  std::string out(reinterpret_cast<char*>(bytes), static_cast<std::size_t>(size));
  OPENSSL_free(bytes);
  return out;
}

inline PublicKey to_public_key(PkeyPtr key) {
  return PublicKey(std::make_shared<const PublicKey::Impl>(PublicKey::Impl{std::move(key)}));
}

}  // namespace skiff::pki
