// Parses certificates and signing requests.
#include "skiff/lib/pki/certificate.hpp"

#include <arpa/inet.h>
#include <openssl/pem.h>

#include "openssl.hpp"
#include "skiff/lib/base/pem.hpp"
#include "skiff/lib/pki/subject_uid.hpp"
#include "skiff/lib/pki/trust_store.hpp"
#include "x509.hpp"

namespace skiff::pki {
namespace {

// OpenSSL parses a certificate even if it cannot decode the key in it.
bool is_readable(const X509Ptr& x509) { return x509 && X509_get0_pubkey(x509.get()) != nullptr; }

// Up to `limit` certificates in `pem`, in order; nothing after the last readable one.
std::vector<X509Ptr> read_all(std::string_view pem, std::size_t limit = SIZE_MAX) {
  init_openssl();
  std::vector<X509Ptr> all;
  for (const PemBlock& block : decode_pem(pem)) {
    if (!block.is_certificate()) continue;
    auto x = decode_der<X509Ptr>(d2i_X509, block.bytes);
    if (!is_readable(x)) break;
    all.push_back(std::move(x));
    if (all.size() == limit) break;
  }
  ERR_clear_error();
  return all;
}

Error no_certificate(std::string_view what) {
  return {Code::invalid, std::string(what) + " contains no PEM certificate"};
}

std::vector<std::string> entries(const X509_NAME* name, const ASN1_OBJECT* type) {
  std::vector<std::string> values;
  for (int i = -1; (i = X509_NAME_get_index_by_OBJ(name, type, i)) >= 0;) {
    unsigned char* utf8 = nullptr;
    const int size =
        ASN1_STRING_to_UTF8(&utf8, X509_NAME_ENTRY_get_data(X509_NAME_get_entry(name, i)));
    if (size < 0) continue;
    values.emplace_back(reinterpret_cast<char*>(utf8), static_cast<std::size_t>(size));
    OPENSSL_free(utf8);
  }
  ERR_clear_error();
  return values;
}

std::vector<std::string> entries(const X509_NAME* name, int nid) {
  return entries(name, OBJ_nid2obj(nid));
}

// Of several, Go takes the last, so that is the one that kubectl shows to an approver.
std::string common_name_of(const X509_NAME* name) {
  auto names = entries(name, NID_commonName);
  return names.empty() ? std::string() : std::move(names.back());
}

Subject subject_of(const X509_NAME* name) {
  return {common_name_of(name), entries(name, NID_organizationName)};
}

std::string address_of(const ASN1_OCTET_STRING* bytes) {
  const int size = ASN1_STRING_length(bytes);
  if (size != 4 && size != 16) return "";
  char text[INET6_ADDRSTRLEN] = "";
  ::inet_ntop(size == 4 ? AF_INET : AF_INET6, ASN1_STRING_get0_data(bytes), text, sizeof text);
  return text;
}

std::vector<std::string> names_of(const GENERAL_NAMES* names, int type) {
  std::vector<std::string> values;
  for (int i = 0; i < sk_GENERAL_NAME_num(names); ++i) {
    const GENERAL_NAME* name = sk_GENERAL_NAME_value(names, i);
    if (name->type != type) continue;
    values.push_back(type == GEN_IPADD ? address_of(name->d.iPAddress) : string_of(name->d.ia5));
  }
  return values;
}

std::vector<std::string> alternative_names(X509* x509, int type) {
  const NamesPtr names(
      static_cast<GENERAL_NAMES*>(X509_get_ext_d2i(x509, NID_subject_alt_name, nullptr, nullptr)));
  return names ? names_of(names.get(), type) : std::vector<std::string>();
}

}  // namespace

std::string string_of(const ASN1_STRING* text) {
  return {reinterpret_cast<const char*>(ASN1_STRING_get0_data(text)),
          static_cast<std::size_t>(ASN1_STRING_length(text))};
}

WallTime time_of(const ASN1_TIME* time) {
  std::tm tm{};
  ASN1_TIME_to_tm(time, &tm);
  return WallTime(std::chrono::seconds(::timegm(&tm)));
}

std::time_t to_time_t(WallTime time) {
  return std::chrono::floor<std::chrono::seconds>(time).time_since_epoch().count();
}

Certificate to_certificate(X509Ptr x509) {
  return Certificate(std::make_shared<const Certificate::Impl>(Certificate::Impl{std::move(x509)}));
}

Result<Certificate> Certificate::from_pem(std::string_view pem) {
  std::vector<X509Ptr> all = read_all(pem, 1);
  if (all.empty()) return no_certificate("the input");
  return to_certificate(std::move(all.front()));
}

Result<std::vector<Certificate>> Certificate::all_from_pem(std::string_view pem) {
  std::vector<Certificate> out;
  for (X509Ptr& x509 : read_all(pem)) out.push_back(to_certificate(std::move(x509)));
  if (out.empty()) return no_certificate("the input");
  if (out.size() != count_pem_starts(pem)) {
    return Error{Code::invalid, "the input contains a PEM block that is not a valid certificate"};
  }
  return out;
}

Result<Certificate> Certificate::from_der(std::string_view der) {
  init_openssl();
  const unsigned char* in = octets(der);
  X509Ptr x509(d2i_X509(nullptr, &in, static_cast<long>(der.size())));
  const bool readable = is_readable(x509);
  ERR_clear_error();
  if (!readable) return Error{Code::invalid, "not a DER certificate"};
  return to_certificate(std::move(x509));
}

Result<std::string> subject_uid(std::string_view der) {
  init_openssl();
  const unsigned char* in = octets(der);
  const X509Ptr x509(d2i_X509(nullptr, &in, static_cast<long>(der.size())));
  ERR_clear_error();
  if (!x509) return std::string();
  const std::unique_ptr<ASN1_OBJECT, OpensslFree<ASN1_OBJECT_free>> type(
      OBJ_txt2obj("1.3.6.1.4.1.57683.2", 1));
  const X509_NAME* name = X509_get_subject_name(x509.get());
  if (X509_NAME_get_index_by_OBJ(name, type.get(), -1) < 0) return std::string();
  std::vector<std::string> uids = entries(name, type.get());
  if (uids.size() != 1 || uids.front().empty())
    return Error{Code::invalid, "the UID in the certificate is empty or repeated"};
  return std::move(uids.front());
}

std::string Certificate::to_pem() const {
  const BioPtr bio = memory_bio();
  ensure_openssl(PEM_write_bio_X509(bio.get(), impl_->x509.get()) == 1, "encode a certificate");
  return text_of(bio.get());
}

std::string Certificate::der() const { return to_der(i2d_X509, impl_->x509.get()); }

Subject Certificate::subject() const {
  return subject_of(X509_get_subject_name(impl_->x509.get()));
}

static std::string distinguished_name(const X509_NAME* name) {
  const BioPtr out = memory_bio();
  X509_NAME_print_ex(out.get(), name, 0, XN_FLAG_RFC2253);
  return text_of(out.get());
}

std::string Certificate::subject_dn() const {
  return distinguished_name(X509_get_subject_name(impl_->x509.get()));
}

std::string Certificate::issuer_dn() const {
  return distinguished_name(X509_get_issuer_name(impl_->x509.get()));
}

std::string Certificate::issuer_name() const {
  return common_name_of(X509_get_issuer_name(impl_->x509.get()));
}

std::vector<std::string> Certificate::dns_names() const {
  return alternative_names(impl_->x509.get(), GEN_DNS);
}

std::vector<std::string> Certificate::ip_addresses() const {
  return alternative_names(impl_->x509.get(), GEN_IPADD);
}

WallTime Certificate::not_before() const { return time_of(X509_get0_notBefore(impl_->x509.get())); }
WallTime Certificate::not_after() const { return time_of(X509_get0_notAfter(impl_->x509.get())); }
bool Certificate::is_authority() const { return X509_check_ca(impl_->x509.get()) == 1; }

std::string Certificate::fingerprint() const { return sha256_hex(der()); }

PublicKey Certificate::public_key() const {
  PkeyPtr key(X509_get_pubkey(impl_->x509.get()));
  ensure_openssl(key != nullptr, "read a certificate's key");
  return to_public_key(std::move(key));
}

WallTime Certificate::renew_at() const {
  constexpr std::chrono::days kMaxRenewalPeriod{122};  // a third of a year
  const WallTime two_thirds = not_before() + (not_after() - not_before()) / 3 * 2;
  return std::max<WallTime>(two_thirds, not_after() - kMaxRenewalPeriod);
}

Result<SigningRequest> SigningRequest::from_pem(std::string_view pem) {
  init_openssl();
  const std::vector<PemBlock> blocks = decode_pem(pem);
  RequestPtr request;
  if (!blocks.empty() && blocks[0].label == "CERTIFICATE REQUEST")
    request = decode_der<RequestPtr>(d2i_X509_REQ, blocks[0].bytes);
  if (!request) return Error{Code::invalid, "not a PEM certificate signing request"};
  PkeyPtr key(X509_REQ_get_pubkey(request.get()));
  const bool signed_by_itself = key && X509_REQ_verify(request.get(), key.get()) == 1;
  ERR_clear_error();
  if (!signed_by_itself) {
    return Error{Code::invalid, "the certificate signing request is not signed with its own key"};
  }
  SigningRequest out;
  const X509_NAME* subject = X509_REQ_get_subject_name(request.get());
  out.subject = subject_of(subject);
  for (const int nid : kSubjectAttributes) {
    if (nid == NID_organizationName || nid == NID_commonName) continue;
    for (const std::string& value : entries(subject, nid))
      out.subject_details.emplace_back(nid, value);
  }
  out.public_key_pem = to_public_key(std::move(key)).to_pem();
  STACK_OF(X509_EXTENSION)* extensions = X509_REQ_get_extensions(request.get());
  const NamesPtr names(static_cast<GENERAL_NAMES*>(
      X509V3_get_d2i(extensions, NID_subject_alt_name, nullptr, nullptr)));
  sk_X509_EXTENSION_pop_free(extensions, X509_EXTENSION_free);
  if (names) {
    out.dns_names = names_of(names.get(), GEN_DNS);
    out.ip_addresses = names_of(names.get(), GEN_IPADD);
    out.email_addresses = names_of(names.get(), GEN_EMAIL);
    out.uris = names_of(names.get(), GEN_URI);
  }
  ERR_clear_error();
  return out;
}

Result<void> verify_chain(std::string_view chain_pem, std::string_view ca_pem, WallTime when,
                          Purpose purpose, int max_depth) {
  // Read as by Certificate::from_pem(), so that callers use the leaf that was verified.
  const std::vector<X509Ptr> chain = read_all(chain_pem);
  if (chain.empty()) return no_certificate("the chain");
  TrustStore trusted;
  SKIFF_CHECK(trusted.add_pem(ca_pem));
  std::vector<X509*> handles;
  for (const X509Ptr& x509 : chain) handles.push_back(x509.get());
  const VerifyOptions options{when, purpose, std::nullopt, static_cast<std::size_t>(max_depth)};
  return annotate(trusted.verify(handles, options), "certificate verification failed");
}

}  // namespace skiff::pki
