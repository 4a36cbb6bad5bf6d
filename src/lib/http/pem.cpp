#include "pem.hpp"

#include <openssl/err.h>
#include <openssl/ssl.h>

#include "skiff/lib/base/pem.hpp"

namespace skiff::http {

void init_openssl() {
  static const int once = OPENSSL_init_ssl(OPENSSL_INIT_NO_LOAD_CONFIG, nullptr);
  SKIFF_ENSURE(once == 1, "failed to initialize OpenSSL");
}

Result<std::vector<X509Ptr>> read_certificates(std::string_view pem) {
  std::vector<X509Ptr> certificates;
  for (const PemBlock& block : decode_pem(pem)) {
    if (!block.is_certificate()) continue;
    const auto* der = reinterpret_cast<const unsigned char*>(block.bytes.data());
    certificates.emplace_back(d2i_X509(nullptr, &der, static_cast<long>(block.bytes.size())));
    if (!certificates.back()) break;
  }
  ERR_clear_error();
  if (certificates.empty() || !certificates.back()) {
    return Error{Code::invalid,
                 "not a PEM certificate: expected a block that starts with "
                 "-----BEGIN CERTIFICATE-----"};
  }
  return certificates;
}

Result<PkeyPtr> read_private_key(std::string_view pem) {
  for (const PemBlock& block : decode_pem(pem)) {
    if (!block.is_private_key()) continue;
    const auto* der = reinterpret_cast<const unsigned char*>(block.bytes.data());
    PkeyPtr key(d2i_AutoPrivateKey(nullptr, &der, static_cast<long>(block.bytes.size())));
    ERR_clear_error();
    if (key) return key;
  }
  return Error{Code::invalid,
               "not an unencrypted PEM private key: expected a block that starts "
               "with -----BEGIN PRIVATE KEY-----"};
}

WallTime time_of(const ASN1_TIME* time) {
  std::tm tm{};
  ASN1_TIME_to_tm(time, &tm);
  return WallTime(std::chrono::seconds(::timegm(&tm)));
}

}  // namespace skiff::http
