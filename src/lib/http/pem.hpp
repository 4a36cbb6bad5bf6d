// Reading PEM text with OpenSSL. Included by .cpp files and tls_identity.hpp only.
#pragma once

#include <openssl/evp.h>
#include <openssl/x509.h>

#include <memory>
#include <string_view>
#include <vector>

#include "skiff/lib/base/clock.hpp"

namespace skiff::http {

template <auto Free>
struct OpensslFree {
  template <class T>
  void operator()(T* object) const noexcept {
    Free(object);
  }
};
using X509Ptr = std::unique_ptr<X509, OpensslFree<X509_free>>;
using PkeyPtr = std::unique_ptr<EVP_PKEY, OpensslFree<EVP_PKEY_free>>;

// Call before any other use of OpenSSL, so that the host's configuration file is ignored.
void init_openssl();

// At least one; text between the certificates is skipped.
Result<std::vector<X509Ptr>> read_certificates(std::string_view pem);
Result<PkeyPtr> read_private_key(std::string_view pem);

WallTime time_of(const ASN1_TIME* time);

}  // namespace skiff::http
