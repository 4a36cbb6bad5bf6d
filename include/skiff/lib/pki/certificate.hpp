// X.509 certificates (RFC 5280): skiff's certificate authority (CA), issuance and storage on disk.
//
// The clock may be wrong at boot on boards without a battery. CAs and a server's own certificates
// are therefore valid from 1970, others are backdated, and a clock that predates skiff is ignored
// when choosing the end of the validity period.
#pragma once

#include <map>
#include <memory>
#include <string>
#include <string_view>
#include <vector>

#include "skiff/lib/base/clock.hpp"
#include "skiff/lib/base/random.hpp"
#include "skiff/lib/pki/keys.hpp"

namespace skiff::pki {

// A certificate and its key, as PEM. The certificate may be followed by its chain.
struct KeyPair {
  std::string certificate_pem;
  std::string key_pem;
};

// A certificate's subject. Kubernetes reads the common name as user and the organizations as
// groups.
struct Subject {
  std::string common_name;
  std::vector<std::string> organizations;
  bool operator==(const Subject&) const = default;
};

// A parsed certificate. Copies share the data.
class Certificate {
 public:
  // The first certificate in `pem`.
  static Result<Certificate> from_pem(std::string_view pem);
  // All of them, in order. Fails if there is none, or if one is unreadable.
  static Result<std::vector<Certificate>> all_from_pem(std::string_view pem);
  static Result<Certificate> from_der(std::string_view der);

  std::string to_pem() const;
  std::string der() const;
  Subject subject() const;
  std::string issuer_name() const;  // common name
  // Distinguished names as in RFC 2253: "CN=client,O=example".
  std::string subject_dn() const;
  std::string issuer_dn() const;
  std::vector<std::string> dns_names() const;
  std::vector<std::string> ip_addresses() const;  // numeric text
  WallTime not_before() const;
  WallTime not_after() const;
  bool is_authority() const;
  std::string fingerprint() const;  // SHA-256 of the DER form, hex
  PublicKey public_key() const;

  // Returns the renewal time: two thirds through the validity period, but no earlier than 122
  // days before its end.
  WallTime renew_at() const;

  struct Impl;
  const Impl& impl() const noexcept { return *impl_; }
  explicit Certificate(std::shared_ptr<const Impl> impl) : impl_(std::move(impl)) {}

 private:
  std::shared_ptr<const Impl> impl_;
};

// A subject's country, province, locality, street, postal code, units and serial number, each with
// OpenSSL's number for its type. Kubernetes gives them no meaning.
using SubjectDetails = std::vector<std::pair<int, std::string>>;

// A PKCS#10 certificate signing request (CSR, RFC 2986) with a verified self-signature.
struct SigningRequest {
  Subject subject;
  std::vector<std::string> dns_names;
  std::vector<std::string> ip_addresses;
  std::vector<std::string> email_addresses;
  std::vector<std::string> uris;
  std::string public_key_pem;
  SubjectDetails subject_details = {};

  static Result<SigningRequest> from_pem(std::string_view pem);
};
// Creates a CSR for a node or user.
std::string make_signing_request(const PrivateKey& key, const Subject& subject,
                                 const std::vector<std::string>& dns_names = {},
                                 const std::vector<std::string>& ip_addresses = {});

struct LeafOptions {
  Subject subject;
  std::vector<std::string> dns_names;
  std::vector<std::string> ip_addresses;  // numeric text
  bool server = false;                    // extended key usage serverAuth
  bool client = false;                    // extended key usage clientAuth
  Duration lifetime = std::chrono::hours(24 * 365);
  Duration backdate = std::chrono::hours(1);  // how long before now the validity period starts
  bool valid_from_epoch = false;  // notBefore is the CA's (1970 for skiff's), for slow clocks
  SubjectDetails subject_details = {};
  std::vector<std::string> email_addresses = {};
  std::vector<std::string> uris = {};
  bool digital_signature = true;  // key usages
  bool key_encipherment = true;
};

// Signs certificates. Copies share the key.
class CertificateAuthority {
 public:
  // Creates a self-signed CA with a new key.
  static CertificateAuthority create(const Clock& clock, Random& random,
                                     std::string_view common_name,
                                     Duration lifetime = std::chrono::hours(24 * 3650));
  // Fails if the certificate is not a CA or does not match the key.
  static Result<CertificateAuthority> load(const KeyPair& pair);
  // Loads the CA from DIR/NAME.crt and .key, or creates and saves one. If only the certificate is
  // missing, a new one is created for the existing key, so issued certificates stay valid. Blocks.
  static Result<CertificateAuthority> load_or_create(const Clock& clock, Random& random,
                                                     const std::string& directory,
                                                     const std::string& name,
                                                     std::string_view common_name);

  const Certificate& certificate() const noexcept { return certificate_; }
  KeyPair key_pair() const;

  // Issues a certificate with a new key. It expires no later than the CA. Fails with bad_request on
  // an invalid IP address.
  Result<KeyPair> issue(const Clock& clock, Random& random, const LeafOptions& options) const;
  // Issues a certificate for an existing public key.
  Result<std::string> sign(const Clock& clock, Random& random, const PublicKey& key,
                           const LeafOptions& options) const;

 private:
  static CertificateAuthority self_signed(const Clock& clock, Random& random, PrivateKey key,
                                          std::string_view common_name, Duration lifetime);
  CertificateAuthority(PrivateKey key, Certificate certificate)
      : key_(std::move(key)), certificate_(std::move(certificate)) {}
  PrivateKey key_;
  Certificate certificate_;
};

enum class Purpose : std::uint8_t { any, server, client };
// Verifies that the first certificate in `chain_pem` chains to a CA in `ca_pem` at time `when`.
// Fails with Code::unauthorized and the reason. `max_depth` limits the number of intermediate CAs.
Result<void> verify_chain(std::string_view chain_pem, std::string_view ca_pem, WallTime when,
                          Purpose purpose = Purpose::any, int max_depth = 100);

// Returns `clock`, unless it is earlier than a time known to have passed: the start of a CA's
// validity period, for example.
inline WallTime plausible_time(WallTime clock, WallTime known_past) {
  return clock < known_past ? known_past : clock;
}

// DIR/NAME.crt and DIR/NAME.key, each written atomically. Blocking.
Result<void> save_key_pair(const std::string& directory, const std::string& name,
                           const KeyPair& pair);
// Fails with Code::not_found if neither file exists. Fails with Code::conflict if they do not match
// (one is missing, or a renewal was interrupted); the caller should regenerate both. Other errors
// name the file and a remedy.
Result<KeyPair> load_key_pair(const std::string& directory, const std::string& name);

// Like save_key_pair() for each name, with fewer disk flushes. Each file is replaced atomically,
// but after a crash a key and its certificate may not match, so this is only for pairs that can be
// issued again. A pair that fails does not stop the others; the first error is returned. Blocking.
Result<void> save_replaceable_key_pairs(const std::string& directory,
                                        const std::map<std::string, KeyPair>& pairs);

}  // namespace skiff::pki
