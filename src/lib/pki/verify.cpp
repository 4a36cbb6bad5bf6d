// Searches for a valid path from a peer's certificate to a trusted one.
#include <algorithm>

#include "parsed_certificate.hpp"
#include "skiff/lib/base/scope_exit.hpp"
#include "skiff/lib/pki/trust_store.hpp"

#if defined(__SANITIZE_ADDRESS__)
#include <sanitizer/lsan_interface.h>
#endif

namespace skiff::pki {
namespace {

using CertificateList = std::vector<std::shared_ptr<const ParsedCertificate>>;
using Path = std::vector<const ParsedCertificate*>;  // leaf first

// The peer chooses the certificates, so the work for one chain is bounded.
constexpr int kMaxIssuersTried = 100;
constexpr int kMaxPresentedRsaBits = 8192;
constexpr std::uint64_t kMaxNameComparisons = 250'000;

Error untrusted(std::string cause) { return {Code::unauthorized, std::move(cause)}; }

Result<void> check_usable(const ParsedCertificate& certificate, WallTime when) {
  if (certificate.has_unknown_critical_extension) return untrusted("unhandled critical extension");
  if (when < certificate.not_before) return untrusted("certificate is not yet valid");
  if (when > certificate.not_after) return untrusted("certificate has expired");
  if (!certificate.has_accepted_key()) return untrusted("the key is too weak or not supported");
  return {};
}

Result<void> check_host(const ParsedCertificate& leaf, const std::string& host) {
  if (has_host(leaf.names, host)) return {};
  const std::string hosts = describe_hosts(leaf.names);
  if (!hosts.empty()) {
    return untrusted(fmt::format("certificate is valid for {}, not {:?}", hosts, host));
  }
  return untrusted(fmt::format(
      "certificate has no subject alternative name for {:?}; the common name does not count",
      host));
}

bool allows_purpose(const ParsedCertificate& certificate, Purpose purpose) {
  const std::vector<int>& usages = certificate.extended_usages;
  const int wanted = purpose == Purpose::server ? NID_server_auth : NID_client_auth;
  return purpose == Purpose::any || usages.empty() || std::ranges::count(usages, wanted) != 0 ||
         std::ranges::count(usages, NID_anyExtendedKeyUsage) != 0;
}

// RFC 5280 section 6.1, for a verifier that accepts any policy.
bool has_valid_policies(const Path& path) {
  const auto below_root = std::span(path).first(path.size() - 1);
  if (std::ranges::none_of(below_root, &ParsedCertificate::restricts_policies)) return true;
  STACK_OF(X509)* chain = sk_X509_new_null();
  STACK_OF(ASN1_OBJECT)* accepted = sk_ASN1_OBJECT_new_null();
  X509_POLICY_TREE* tree = nullptr;
  const ScopeExit release([&] {
    X509_policy_tree_free(tree);
    sk_ASN1_OBJECT_free(accepted);
    sk_X509_free(chain);
  });
  for (const ParsedCertificate* certificate : path) {
    ensure_openssl(sk_X509_push(chain, certificate->x509.get()) > 0, "allocate");
  }
  ensure_openssl(sk_ASN1_OBJECT_push(accepted, OBJ_nid2obj(NID_any_policy)) > 0, "allocate");
  int explicit_policy = 0;
#if defined(__SANITIZE_ADDRESS__)
  // OpenSSL leaks the policy constraints of a certificate without policies (its pull request
  // 31678).
  const __lsan::ScopedDisabler known_leak;
#endif
  return X509_policy_check(&tree, &explicit_policy, chain, accepted, 0) == X509_PCY_TREE_VALID;
}

// A client's certificate is a credential, so a mistake in this file alone must not accept one.
// OpenSSL gets only the path that was found, because it would not try a second one.
Result<void> check_client_with_openssl(const Path& path, WallTime when) {
  STACK_OF(X509)* anchors = sk_X509_new_null();
  STACK_OF(X509)* untrusted_ones = sk_X509_new_null();
  X509_STORE_CTX* context = X509_STORE_CTX_new();
  const ScopeExit release([&] {
    X509_STORE_CTX_free(context);
    sk_X509_free(untrusted_ones);
    sk_X509_free(anchors);
  });
  ensure_openssl(anchors != nullptr && untrusted_ones != nullptr && context != nullptr, "allocate");
  for (const ParsedCertificate* certificate : path) {
    STACK_OF(X509)* stack = certificate == path.back() ? anchors : untrusted_ones;
    ensure_openssl(sk_X509_push(stack, certificate->x509.get()) > 0, "allocate");
  }
  X509* leaf = path.front()->x509.get();
  ensure_openssl(X509_STORE_CTX_init(context, nullptr, leaf, untrusted_ones) == 1 &&
                     X509_STORE_CTX_set_purpose(context, X509_PURPOSE_SSL_CLIENT) == 1,
                 "prepare a verification");
  X509_STORE_CTX_set0_trusted_stack(context, anchors);
  X509_STORE_CTX_set_flags(context, X509_V_FLAG_PARTIAL_CHAIN);  // an anchor need not be a root
  const auto seconds = std::chrono::floor<std::chrono::seconds>(when.time_since_epoch());
  X509_STORE_CTX_set_time(context, 0, static_cast<std::time_t>(seconds.count()));
  if (X509_verify_cert(context) == 1) return {};
  return untrusted(fmt::format("OpenSSL refuses the certificate: {}",
                               X509_verify_cert_error_string(X509_STORE_CTX_get_error(context))));
}

// Cross-signed copies of a CA are the same entity, which a path has only once.
bool is_same_entity(const ParsedCertificate& a, const ParsedCertificate& b) {
  return a.subject == b.subject && a.names_der == b.names_der &&
         EVP_PKEY_eq(X509_get0_pubkey(a.x509.get()), X509_get0_pubkey(b.x509.get())) == 1;
}

// Key IDs only decide the order: they may be missing or wrong.
Path possible_issuers(const ParsedCertificate& child, const CertificateList& pool) {
  Path out;
  for (const auto& candidate : pool) {
    if (candidate->subject == child.issuer) out.push_back(candidate.get());
  }
  std::ranges::stable_sort(out, {}, [&](const ParsedCertificate* candidate) {
    if (candidate->key_id == child.authority_key_id) return 0;
    return candidate->key_id.empty() || child.authority_key_id.empty() ? 1 : 2;
  });
  return out;
}

// Those of `presented` that have a chain of signatures from a root. The search starts at the leaf,
// so without this it would use keys that the peer has chosen to be slow.
CertificateList descendants_of(CertificateList issuers, CertificateList presented) {
  std::set<const ParsedCertificate*> signed_ones;
  int tried = 0;
  for (std::size_t i = 0; i < issuers.size(); ++i) {
    const ParsedCertificate& issuer = *issuers[i];
    for (const auto& child : presented) {
      if (child->issuer != issuer.subject || signed_ones.contains(child.get())) continue;
      if (++tried > kMaxIssuersTried) break;
      if (X509_verify(child->x509.get(), X509_get0_pubkey(issuer.x509.get())) != 1) continue;
      signed_ones.insert(child.get());
      if (child->is_ca) issuers.push_back(child);
    }
  }
  std::erase_if(presented, [&](const auto& child) { return !signed_ones.contains(child.get()); });
  return presented;
}

// A depth-first search, which ends at the first valid path.
class PathSearch {
 public:
  PathSearch(const ParsedCertificate& leaf, const CertificateList& intermediates,
             const CertificateList& roots, const VerifyOptions& options)
      : intermediates_(intermediates), roots_(roots), options_(options), path_{&leaf} {}

  Result<void> run() {
    if (extend(Role::root)) return {};
    intermediates_ = descendants_of(roots_, std::move(intermediates_));
    if (extend(Role::intermediate)) return {};
    if (path_error_) return *path_error_;
    if (tried_ > kMaxIssuersTried) return untrusted("too many possible issuers");
    const std::string hint = issuer_error_ ? fmt::format(" (a CA has the issuer's name, but: {})",
                                                         issuer_error_->message)
                                           : "";
    return untrusted("certificate signed by unknown authority" + hint);
  }

  // The rules that concern the path as a whole.
  Result<void> check_path() {
    for (std::size_t i = 0; i < path_.size(); ++i) {
      if (!allows_purpose(*path_[i], options_.purpose)) {
        return untrusted(fmt::format("the extended key usage does not allow {} authentication",
                                     options_.purpose == Purpose::server ? "server" : "client"));
      }
      const std::optional<NameConstraints>& constraints = path_[i]->constraints;
      for (std::size_t below = 0; constraints && below < i; ++below) {
        SKIFF_CHECK(check_names(path_[below]->names, *constraints));
      }
    }
    if (!has_valid_policies(path_)) return untrusted("the certificate policies are not satisfied");
    return {};
  }

  // Ends with a trusted certificate once run() has succeeded.
  const Path& path() const { return path_; }

 private:
  enum class Role : std::uint8_t { root, intermediate };

  // Whether the path can be completed with an issuer of this role as its next certificate.
  bool extend(Role role) {
    const CertificateList& pool = role == Role::root ? roots_ : intermediates_;
    for (const ParsedCertificate* issuer : possible_issuers(*path_.back(), pool)) {
      if (++tried_ > kMaxIssuersTried) return false;
      const auto is_issuer = [&](const auto* other) { return is_same_entity(*other, *issuer); };
      if (std::ranges::any_of(path_, is_issuer)) continue;
      if (!passes(check_issuer(*issuer, role), issuer_error_)) continue;
      path_.push_back(issuer);
      const bool found = role == Role::root ? passes(check_path(), path_error_)
                                            : extend(Role::root) || extend(Role::intermediate);
      if (found) return true;
      path_.pop_back();
    }
    return false;
  }

  static bool passes(const Result<void>& result, std::optional<Error>& first_error) {
    if (!result && !first_error) first_error = result.error();
    return result.has_value();
  }

  Result<void> check_issuer(const ParsedCertificate& issuer, Role role) const {
    const ParsedCertificate& child = *path_.back();
    SKIFF_CHECK(check_usable(issuer, options_.when));
    // Before version 3, a certificate could not state that it is a CA.
    const bool old_root =
        role == Role::root && X509_get_version(issuer.x509.get()) < X509_VERSION_3;
    if ((!issuer.is_ca && !old_root) || !issuer.usage_allows_issuing) {
      return untrusted("it may not issue certificates");
    }
    const std::size_t below = path_.size() - 1;
    if (below > options_.max_intermediates || below > issuer.max_path_length.value_or(below)) {
      return untrusted("there are too many intermediate CAs");
    }
    if (!child.has_accepted_signature_algorithm()) {
      return untrusted(fmt::format("the signature algorithm {} is insecure or not supported",
                                   OBJ_nid2ln(X509_get_signature_nid(child.x509.get()))));
    }
    if (X509_verify(child.x509.get(), X509_get0_pubkey(issuer.x509.get())) != 1) {
      return untrusted("the signature does not match its key");
    }
    return {};
  }

  Result<void> check_names(const GeneralNames& names, const NameConstraints& constraints) {
    for (const GeneralName& name : names) {
      comparisons_ += 1 + constraints.permitted.size() + constraints.excluded.size();
      if (comparisons_ > kMaxNameComparisons) return untrusted("too many names and constraints");
      if (!constraints.allow(name)) return untrusted("a name violates a CA's name constraints");
    }
    return {};
  }

  CertificateList intermediates_;
  const CertificateList& roots_;
  const VerifyOptions& options_;
  Path path_;
  int tried_ = 0;
  std::uint64_t comparisons_ = 0;
  std::optional<Error> issuer_error_, path_error_;
};

Result<std::shared_ptr<const ParsedCertificate>> parse_presented(X509* x509) {
  auto parsed = ParsedCertificate::parse(x509);
  if (!parsed) return untrusted("malformed certificate: " + parsed.error().message);
  const EVP_PKEY* key = X509_get0_pubkey(x509);
  if (EVP_PKEY_get_base_id(key) == EVP_PKEY_RSA && EVP_PKEY_get_bits(key) > kMaxPresentedRsaBits) {
    return untrusted(fmt::format("an RSA key has more than {} bits", kMaxPresentedRsaBits));
  }
  return std::make_shared<const ParsedCertificate>(std::move(*parsed));
}

}  // namespace

Result<void> TrustStore::verify(std::span<X509* const> chain, const VerifyOptions& options) const {
  // An error left by a rejected issuer would fail the caller's handshake.
  const ScopeExit clear_errors([] { ERR_clear_error(); });
  if (chain.empty()) return untrusted("there is no certificate");
  SKIFF_TRY(const auto leaf, parse_presented(chain.front()));
  CertificateList intermediates;
  std::set<std::string> seen;
  for (X509* x509 : chain.subspan(1)) {
    SKIFF_TRY(auto parsed, parse_presented(x509));
    if (seen.insert(parsed->digest).second) intermediates.push_back(std::move(parsed));
  }
  SKIFF_CHECK(check_usable(*leaf, options.when));
  if (options.host) SKIFF_CHECK(check_host(*leaf, *options.host));
  PathSearch search(*leaf, intermediates, roots_, options);
  SKIFF_CHECK(digests_.contains(leaf->digest) ? search.check_path() : search.run());
  if (options.purpose != Purpose::client) return {};
  return check_client_with_openssl(search.path(), options.when);
}

}  // namespace skiff::pki
