#include "skiff/lib/pki/integrity.hpp"

#include "openssl.hpp"

namespace skiff::pki {
namespace {

bool names_as_issuer(X509* certificate, X509* issuer) {
  const ASN1_OCTET_STRING* wanted = X509_get0_authority_key_id(certificate);
  const ASN1_OCTET_STRING* offered = X509_get0_subject_key_id(issuer);
  if (wanted != nullptr && offered != nullptr) return ASN1_OCTET_STRING_cmp(wanted, offered) == 0;
  return X509_NAME_cmp(X509_get_issuer_name(certificate), X509_get_subject_name(issuer)) == 0;
}

}  // namespace

Result<void> check_undamaged(const Certificate& certificate, std::span<const Certificate> known) {
  X509* own = certificate.impl().x509.get();
  std::vector<X509*> issuers{own};
  for (const Certificate& other : known) issuers.push_back(other.impl().x509.get());
  // This recognizes skiff's self-signed CAs even if the damage is in one of their names.
  bool has_issuer =
      certificate.not_before() == WallTime{} && X509_get0_authority_key_id(own) == nullptr;
  bool is_signed = false;
  for (X509* issuer : issuers) {
    has_issuer = has_issuer || names_as_issuer(own, issuer);
    is_signed = is_signed || X509_verify(own, X509_get0_pubkey(issuer)) == 1;
  }
  ERR_clear_error();
  if (is_signed || !has_issuer) return {};
  return invalid("a certificate is damaged: it does not match its signature");
}

}  // namespace skiff::pki
