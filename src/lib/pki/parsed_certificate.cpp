#include "parsed_certificate.hpp"

#include <openssl/core_names.h>

#include <algorithm>
#include <set>

#include "skiff/lib/base/scope_exit.hpp"

namespace skiff::pki {
namespace {

// OpenSSL also decodes BER, in which a value has several encodings.
bool is_der(std::string_view bytes, int depth = 0) {
  constexpr int kMaxDepth = 16;
  while (!bytes.empty()) {
    const unsigned char* at = octets(bytes);
    long length = 0;
    int tag = 0, tag_class = 0;
    const int form = ASN1_get_object(&at, &length, &tag, &tag_class, std::ssize(bytes));
    if (form != 0 && form != V_ASN1_CONSTRUCTED) return false;
    const long size = at - octets(bytes) + length;
    if (size != ASN1_object_size(0, static_cast<int>(length), tag)) return false;
    const std::string_view content(reinterpret_cast<const char*>(at),
                                   static_cast<std::size_t>(length));
    if (tag_class == V_ASN1_UNIVERSAL) {
      if ((form != 0) != (tag == V_ASN1_SEQUENCE || tag == V_ASN1_SET)) return false;
      if (tag == V_ASN1_BOOLEAN && (length != 1 || (at[0] != 0 && at[0] != 0xFF))) return false;
      const bool padded = tag == V_ASN1_BIT_STRING && length > 0 && at[0] != 0;
      if (padded && (length == 1 || at[0] > 7 || at[length - 1] % (1U << at[0]) != 0)) return false;
    }
    if (form != 0 && (depth == kMaxDepth || !is_der(content, depth + 1))) return false;
    bytes.remove_prefix(static_cast<std::size_t>(size));
  }
  return true;
}

bool is_valid_attribute(const ASN1_STRING* value) {
  const std::string text = string_of(value);
  switch (ASN1_STRING_type(value)) {
    case V_ASN1_PRINTABLESTRING:
      return std::ranges::all_of(text, [](unsigned char c) {
        return c == '*' || c == '&' ||
               (c != 0 && ASN1_PRINTABLE_type(&c, 1) == V_ASN1_PRINTABLESTRING);
      });
    case V_ASN1_IA5STRING:
      return std::ranges::all_of(text, [](unsigned char c) { return c < 0x80; });
    case V_ASN1_NUMERICSTRING:
      return text.find_first_not_of("0123456789 ") == std::string::npos;
    case V_ASN1_UTF8STRING:
    case V_ASN1_BMPSTRING:
    case V_ASN1_T61STRING:
      return true;  // OpenSSL has converted these while decoding
    default:
      return false;
  }
}

Result<std::string> encoded_name(const X509_NAME* name) {
  for (int i = 0; i < X509_NAME_entry_count(name); ++i) {
    if (!is_valid_attribute(X509_NAME_ENTRY_get_data(X509_NAME_get_entry(name, i)))) {
      return invalid("invalid text in the subject or the issuer");
    }
  }
  return to_der(i2d_X509_NAME, name);
}

Result<WallTime> validity_time(const ASN1_TIME* time) {
  // RFC 5280 section 4.1.2.5: in UTC, with whole seconds.
  const int length = ASN1_STRING_type(time) == V_ASN1_UTCTIME ? 13 : 15;
  if (ASN1_STRING_length(time) != length || ASN1_TIME_check(time) != 1) {
    return invalid("invalid validity period");
  }
  return time_of(time);
}

// A key of an unknown type is well-formed, but verifies nothing.
bool has_well_formed_key(X509* x509) {
  ASN1_OBJECT* type = nullptr;
  const unsigned char* bytes = nullptr;
  int size = 0, parameter_type = 0;
  X509_ALGOR* algorithm = nullptr;
  const void* parameter = nullptr;
  if (X509_get0_pubkey(x509) == nullptr) return false;
  X509_PUBKEY_get0_param(&type, &bytes, &size, &algorithm, X509_get_X509_PUBKEY(x509));
  X509_ALGOR_get0(nullptr, &parameter_type, &parameter, algorithm);
  if (OBJ_obj2nid(type) == NID_rsaEncryption) return parameter_type == V_ASN1_NULL;
  if (OBJ_obj2nid(type) != NID_X9_62_id_ecPublicKey) return OBJ_obj2nid(type) != NID_rsa;
  constexpr unsigned char kUncompressedPoint = 4;
  if (parameter_type != V_ASN1_OBJECT || size == 0 || bytes[0] != kUncompressedPoint) return false;
  const int curve = OBJ_obj2nid(static_cast<const ASN1_OBJECT*>(parameter));
  return curve == NID_secp224r1 || curve == NID_X9_62_prime256v1 || curve == NID_secp384r1 ||
         curve == NID_secp521r1;
}

std::optional<GeneralName> known_name(const GENERAL_NAME* name) {
  using enum GeneralName::Type;
  if (name->type == GEN_IPADD) return GeneralName{ip, string_of(name->d.iPAddress)};
  if (name->type == GEN_DNS) return GeneralName{dns, string_of(name->d.ia5)};
  if (name->type == GEN_EMAIL) return GeneralName{email, string_of(name->d.ia5)};
  if (name->type == GEN_URI) return GeneralName{uri, string_of(name->d.ia5)};
  return std::nullopt;
}

enum class Extension : std::uint8_t { understood, unknown, malformed };

Extension understood_if(bool valid) { return valid ? Extension::understood : Extension::malformed; }

Extension read_names(const GENERAL_NAMES* names, ParsedCertificate& out) {
  for (int i = 0; i < sk_GENERAL_NAME_num(names); ++i) {
    if (auto name = known_name(sk_GENERAL_NAME_value(names, i))) out.names.push_back(*name);
  }
  if (out.names.empty()) return Extension::unknown;
  return understood_if(std::ranges::all_of(out.names, is_valid_name));
}

Extension read_constraints(const NAME_CONSTRAINTS* value, NameConstraints& out) {
  std::size_t count = 0;
  for (const auto& [subtrees, names] : {std::pair(value->permittedSubtrees, &out.permitted),
                                        std::pair(value->excludedSubtrees, &out.excluded)}) {
    for (int i = 0; i < sk_GENERAL_SUBTREE_num(subtrees); ++i, ++count) {
      const auto name = known_name(sk_GENERAL_SUBTREE_value(subtrees, i)->base);
      if (name && !is_valid_constraint(*name)) return Extension::malformed;
      if (name) names->push_back(*name);
    }
  }
  if (count != out.permitted.size() + out.excluded.size()) return Extension::unknown;
  return understood_if(count != 0);
}

Extension read_basic_constraints(const BASIC_CONSTRAINTS* value, ParsedCertificate& out) {
  out.is_ca = value->ca != 0;
  if (value->pathlen == nullptr) return Extension::understood;
  const long length = ASN1_INTEGER_get(value->pathlen);
  out.max_path_length = static_cast<std::uint64_t>(length);
  return understood_if(length >= 0);
}

Extension read_key_usage(const ASN1_BIT_STRING* bits, ParsedCertificate& out) {
  constexpr int kKeyCertSign = 5, kUsages = 9;
  bool any = false;
  for (int i = 0; i < kUsages; ++i) any = any || ASN1_BIT_STRING_get_bit(bits, i) != 0;
  out.usage_allows_issuing = !any || ASN1_BIT_STRING_get_bit(bits, kKeyCertSign) != 0;
  return Extension::understood;
}

Extension read_extended_usages(const EXTENDED_KEY_USAGE* usages, ParsedCertificate& out) {
  for (int i = 0; i < sk_ASN1_OBJECT_num(usages); ++i) {
    out.extended_usages.push_back(OBJ_obj2nid(sk_ASN1_OBJECT_value(usages, i)));
  }
  return Extension::understood;
}

bool has_distinct_policies(const CERTIFICATEPOLICIES* policies) {
  std::set<std::string> seen;
  for (int i = 0; i < sk_POLICYINFO_num(policies); ++i) {
    const ASN1_OBJECT* id = sk_POLICYINFO_value(policies, i)->policyid;
    if (!seen.insert(to_der(i2d_ASN1_OBJECT, id)).second) return false;
  }
  return true;
}

bool has_only_full_names(const CRL_DIST_POINTS* points) {
  for (int i = 0; i < sk_DIST_POINT_num(points); ++i) {
    const DIST_POINT_NAME* name = sk_DIST_POINT_value(points, i)->distpoint;
    if (name != nullptr && name->type != 0) return false;
  }
  return true;
}

constexpr int kKnownExtensions[] = {NID_subject_alt_name,
                                    NID_name_constraints,
                                    NID_basic_constraints,
                                    NID_key_usage,
                                    NID_ext_key_usage,
                                    NID_subject_key_identifier,
                                    NID_authority_key_identifier,
                                    NID_info_access,
                                    NID_crl_distribution_points,
                                    NID_certificate_policies,
                                    NID_policy_constraints,
                                    NID_policy_mappings,
                                    NID_inhibit_any_policy};

Extension read_extension(X509_EXTENSION* extension, int nid, ParsedCertificate& out) {
  if (std::ranges::count(kKnownExtensions, nid) == 0) return Extension::unknown;
  const std::string der = string_of(X509_EXTENSION_get_data(extension));
  const ASN1_ITEM* type = ASN1_ITEM_ptr(X509V3_EXT_get_nid(nid)->it);
  const unsigned char* end = octets(der);
  ASN1_VALUE* decoded = ASN1_item_d2i(nullptr, &end, std::ssize(der), type);
  if (decoded == nullptr) return Extension::malformed;
  const ScopeExit release([&] { ASN1_item_free(decoded, type); });
  if (end != octets(der) + der.size() || !is_der(der)) return Extension::malformed;
  const void* value = decoded;
  const bool critical = X509_EXTENSION_get_critical(extension) != 0;
  switch (nid) {
    case NID_subject_alt_name:
      out.names_der = der;
      return read_names(static_cast<const GENERAL_NAMES*>(value), out);
    case NID_name_constraints:
      return read_constraints(static_cast<const NAME_CONSTRAINTS*>(value),
                              out.constraints.emplace());
    case NID_basic_constraints:
      return read_basic_constraints(static_cast<const BASIC_CONSTRAINTS*>(value), out);
    case NID_key_usage:
      return read_key_usage(static_cast<const ASN1_BIT_STRING*>(value), out);
    case NID_ext_key_usage:
      return read_extended_usages(static_cast<const EXTENDED_KEY_USAGE*>(value), out);
    case NID_subject_key_identifier:
      out.key_id = string_of(static_cast<const ASN1_OCTET_STRING*>(value));
      return understood_if(!critical);
    case NID_authority_key_identifier:
      if (const auto* id = static_cast<const AUTHORITY_KEYID*>(value)->keyid) {
        out.authority_key_id = string_of(id);
      }
      return understood_if(!critical);
    case NID_info_access:
      return understood_if(!critical);
    case NID_crl_distribution_points:
      return understood_if(has_only_full_names(static_cast<const CRL_DIST_POINTS*>(value)));
    case NID_certificate_policies:
      return understood_if(has_distinct_policies(static_cast<const CERTIFICATEPOLICIES*>(value)));
    default:  // the other policy extensions, which OpenSSL evaluates
      out.restricts_policies = true;
      return Extension::understood;
  }
}

Result<void> read_extensions(const X509* x509, ParsedCertificate& out) {
  std::set<std::string> seen;
  for (int i = 0; i < X509_get_ext_count(x509); ++i) {
    X509_EXTENSION* extension = X509_get_ext(x509, i);
    const ASN1_OBJECT* id = X509_EXTENSION_get_object(extension);
    if (!seen.insert(to_der(i2d_ASN1_OBJECT, id)).second) return invalid("duplicate extension");
    const int nid = OBJ_obj2nid(id);
    const Extension outcome = read_extension(extension, nid, out);
    if (outcome == Extension::malformed) {
      return invalid(fmt::format("invalid extension {}", OBJ_nid2sn(nid)));
    }
    if (outcome == Extension::unknown && X509_EXTENSION_get_critical(extension) != 0) {
      out.has_unknown_critical_extension = true;
    }
  }
  return {};
}

}  // namespace

Result<ParsedCertificate> ParsedCertificate::parse(X509* x509) {
  const std::string der = to_der(i2d_X509, x509);
  if (!is_der(der)) return invalid("the encoding is not DER");
  const long version = X509_get_version(x509);
  if (version < X509_VERSION_1 || version > X509_VERSION_3) return invalid("invalid version");
  if (ASN1_STRING_type(X509_get0_serialNumber(x509)) == V_ASN1_NEG_INTEGER) {
    return invalid("negative serial number");
  }
  const X509_ALGOR* algorithm = nullptr;
  X509_get0_signature(nullptr, &algorithm, x509);
  if (X509_ALGOR_cmp(algorithm, X509_get0_tbs_sigalg(x509)) != 0) {
    return invalid("two different signature algorithms");
  }
  if (!has_well_formed_key(x509)) return invalid("invalid or unsupported public key");
  ParsedCertificate out;
  X509_up_ref(x509);
  out.x509.reset(x509);
  out.digest = sha256(der);
  SKIFF_TRY(out.subject, encoded_name(X509_get_subject_name(x509)));
  SKIFF_TRY(out.issuer, encoded_name(X509_get_issuer_name(x509)));
  SKIFF_TRY(out.not_before, validity_time(X509_get0_notBefore(x509)));
  SKIFF_TRY(out.not_after, validity_time(X509_get0_notAfter(x509)));
  if (version == X509_VERSION_3) SKIFF_CHECK(read_extensions(x509, out));
  return out;
}

bool ParsedCertificate::has_accepted_signature_algorithm() const {
  const int algorithm = X509_get_signature_nid(x509.get());
  int hash = NID_undef;
  if (algorithm == NID_rsassaPss) {
    // The flag means that the mask's hash and the salt's length follow the message's hash.
    std::uint32_t flags = 0;
    X509_get_signature_info(x509.get(), &hash, nullptr, nullptr, &flags);
    if ((flags & X509_SIG_INFO_TLS) == 0) return false;
  } else {
    OBJ_find_sigid_algs(algorithm, &hash, nullptr);
  }
  return algorithm == NID_ED25519 || hash == NID_sha256 || hash == NID_sha384 || hash == NID_sha512;
}

bool ParsedCertificate::has_accepted_key() const {
  constexpr int kShortestRsaBits = 1024;
  const EVP_PKEY* key = X509_get0_pubkey(x509.get());
  const int type = EVP_PKEY_get_base_id(key);
  if (type != EVP_PKEY_RSA) return type == EVP_PKEY_EC || type == EVP_PKEY_ED25519;
  BIGNUM* number = nullptr;
  if (EVP_PKEY_get_bn_param(key, OSSL_PKEY_PARAM_RSA_E, &number) != 1) return false;
  const BnPtr exponent(number);
  return EVP_PKEY_get_bits(key) >= kShortestRsaBits && BN_is_odd(number) == 1 &&
         BN_is_one(number) == 0 && BN_num_bits(number) < 32;
}

}  // namespace skiff::pki
