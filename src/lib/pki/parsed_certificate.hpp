// The fields of a certificate that decide whether it is trusted.
#pragma once

#include <optional>

#include "names.hpp"
#include "x509.hpp"

namespace skiff::pki {

struct ParsedCertificate {
  // Shares `x509`. Code::invalid for what OpenSSL decodes but Go's parser refuses.
  static Result<ParsedCertificate> parse(X509* x509);

  // False for an algorithm or a key that Go does not accept, such as SHA-1.
  bool has_accepted_signature_algorithm() const;
  bool has_accepted_key() const;

  X509Ptr x509;
  std::string digest;           // SHA-256
  std::string subject, issuer;  // DER, because only identical bytes match
  std::string key_id, authority_key_id;
  WallTime not_before, not_after;
  bool is_ca = false;  // by its basic constraints
  std::optional<std::uint64_t> max_path_length;
  bool usage_allows_issuing = true;
  std::vector<int> extended_usages;  // NIDs; empty for no restriction
  GeneralNames names;
  std::string names_der;
  std::optional<NameConstraints> constraints;
  bool restricts_policies = false;
  bool has_unknown_critical_extension = false;
};

}  // namespace skiff::pki
