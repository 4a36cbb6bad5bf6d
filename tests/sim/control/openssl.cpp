// The linker redirects these OpenSSL functions here (tests/sim/CMakeLists.txt).
#include <openssl/x509.h>

#include <algorithm>
#include <map>
#include <string>

#include "skiff/lib/base/random.hpp"

extern "C" {

// Random numbers decide the length of signatures, and so of messages.
int __wrap_RAND_bytes_ex(OSSL_LIB_CTX*, unsigned char* out, std::size_t size, unsigned) {
  static skiff::SeededRandom random(1);
  std::generate_n(out, size, [] { return static_cast<unsigned char>(random.next()); });
  return 1;
}

int __wrap_RAND_priv_bytes_ex(OSSL_LIB_CTX*, unsigned char* out, std::size_t size, unsigned) {
  return __wrap_RAND_bytes_ex(nullptr, out, size, 0);
}

X509* __real_d2i_X509(X509** out, const unsigned char** in, long size);

// Each certificate is decoded once, because OpenSSL 3.0 would spend a fifth of a run on that.
X509* __wrap_d2i_X509(X509** out, const unsigned char** in, long size) {
  static auto& decoded = *new std::map<std::string, X509*>();  // stays reachable at exit
  std::string der(*in, *in + size);
  auto known = decoded.find(der);
  if (known == decoded.end()) {
    const unsigned char* end = *in;
    X509* certificate = __real_d2i_X509(nullptr, &end, size);
    if (end != *in + size) {
      X509_free(certificate);
      return __real_d2i_X509(out, in, size);
    }
    known = decoded.emplace(std::move(der), certificate).first;
  }
  *in += size;
  X509_up_ref(known->second);
  if (out != nullptr) X509_free(std::exchange(*out, known->second));
  return known->second;
}
}
