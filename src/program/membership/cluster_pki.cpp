#include "skiff/program/membership/cluster_pki.hpp"

#include <algorithm>
#include <span>

#include "skiff/lib/base/files.hpp"
#include "skiff/lib/base/text.hpp"
#include "skiff/lib/pki/integrity.hpp"
#include "skiff/lib/pki/renewal.hpp"
#include "skiff/lib/pki/trust_store.hpp"
#include "skiff/program/daemon/protected_files.hpp"

namespace skiff::membership {
namespace {

constexpr const char* kCaTrustFile = "ca-trust.crt";
constexpr const char* kCaCrossFile = "ca-cross.crt";
constexpr const char* kAccountTrustFile = "service-account-trust.pem";
constexpr const char* kClusterIdFile = "cluster-id";
constexpr const char* kAccountKeyFile = "service-account.key";
constexpr const char* kPkiFiles[] = {"ca.crt",     "ca.key",          kAccountKeyFile, kCaTrustFile,
                                     kCaCrossFile, kAccountTrustFile, kClusterIdFile};
constexpr auto kRequiredPkiFiles = std::span(kPkiFiles).first<3>();
constexpr auto kOptionalPkiFiles = std::span(kPkiFiles).subspan<3>();

// Returns "" for a file that is missing or blank.
std::string content_of(const PkiFiles& contents, const char* name) {
  const auto found = contents.find(name);
  return found == contents.end() || trim(found->second).empty() ? "" : found->second;
}

bool has_other_issuer(const pki::Certificate& certificate,
                      const std::vector<pki::Certificate>& known) {
  return std::ranges::any_of(known, [&](const pki::Certificate& other) {
    return other.subject_dn() == certificate.issuer_dn() &&
           other.public_key().id() != certificate.public_key().id();
  });
}

// `known` are further certificates that may have issued these.
Result<std::vector<pki::Certificate>> parse_authorities(std::string_view file,
                                                        const std::string& text,
                                                        std::vector<pki::Certificate> known) {
  if (text.empty()) return std::vector<pki::Certificate>();
  SKIFF_TRY(auto all, pki::Certificate::all_from_pem(text));
  known.insert(known.end(), all.begin(), all.end());
  for (const pki::Certificate& certificate : all) {
    // A cross-signed copy outlives its issuer, and can look self-signed: it may keep the key IDs.
    if (file != kCaCrossFile || has_other_issuer(certificate, known))
      SKIFF_CHECK(pki::check_undamaged(certificate, known));
    if (certificate.is_authority()) continue;
    return invalid(
        fmt::format("\"{}\" is not a CA certificate", certificate.subject().common_name));
  }
  return all;
}

Result<std::string> parse_permanent_id(const PkiFiles& contents, const std::string& prefix) {
  const std::string text = content_of(contents, kClusterIdFile);
  if (text.empty()) return pki::authority_id(content_of(contents, "ca.crt"));
  const std::string id(trim(text));
  if (id.size() == 64 && id.find_first_not_of("0123456789abcdef") == id.npos) return id;
  return invalid(prefix + kClusterIdFile +
                 " is damaged; restore it, or remove it if the CA was never rotated");
}

void add_to_bundle(std::string& bundle, const pki::Certificate& certificate) {
  const std::string pem = certificate.to_pem();
  if (bundle.find(pem) == std::string::npos) bundle += pem;
}

}  // namespace

Result<ClusterPki> ClusterPki::parse(PkiFiles contents, const std::string& directory) {
  const std::string prefix = directory + "/";
  const auto text = [&](const char* name) { return content_of(contents, name); };
  for (const char* name : kRequiredPkiFiles) {
    if (text(name).empty()) return invalid(prefix + name + " is missing or empty");
  }
  const auto authorities = [&](const char* name, const std::vector<pki::Certificate>& known) {
    return annotate(parse_authorities(name, text(name), known), prefix + name);
  };
  SKIFF_TRY(const auto chain, authorities("ca.crt", {}));
  SKIFF_TRY(const auto others, authorities(kCaTrustFile, chain));
  SKIFF_TRY(const auto cross, authorities(kCaCrossFile, others));
  const pki::KeyPair pair{text("ca.crt"), text("ca.key")};
  SKIFF_TRY(auto authority, annotate(pki::CertificateAuthority::load(pair), prefix + "ca.key"));
  SKIFF_CHECK(annotate(pki::PrivateKey::from_pem(text(kAccountKeyFile)), prefix + kAccountKeyFile));
  ClusterPki out{std::move(authority)};
  // Trusting the issuers too would let their other certificates authenticate to the cluster.
  out.ca_pem = pki::authority_versions(chain.front(), text("ca.crt"));
  for (const pki::Certificate& certificate : others) add_to_bundle(out.ca_pem, certificate);
  // As the TLS server does.
  SKIFF_CHECK(annotate(pki::TrustStore().add_pem(out.ca_pem, pki::TrustStore::IfInvalid::fail),
                       fmt::format("{}ca.crt or {}", prefix, kCaTrustFile)));
  out.published_ca_pem = chain.front().to_pem();
  for (const pki::Certificate& certificate : others)
    add_to_bundle(out.published_ca_pem, certificate);
  for (const pki::Certificate& issuer : chain) add_to_bundle(out.published_ca_pem, issuer);
  for (const pki::Certificate& link : cross) add_to_bundle(out.cross_certificates_pem, link);
  if (const std::string pem = text(kAccountTrustFile); !pem.empty()) {
    SKIFF_TRY(out.service_account_keys,
              annotate(pki::PublicKey::all_from_pem(pem), prefix + kAccountTrustFile));
  }
  SKIFF_TRY(out.permanent_id, parse_permanent_id(contents, prefix));
  out.contents = std::move(contents);
  return out;
}

Result<PkiFiles> ClusterPki::read(const std::string& directory) {
  PkiFiles out;
  for (const char* name : kPkiFiles) {
    Result<std::string> text = files::read(directory + "/" + name);
    if (!text && text.error().code != Code::not_found) return text.error();
    if (text) out.emplace(name, std::move(*text));
  }
  return out;
}

Result<ClusterPki> ClusterPki::load(const std::string& directory) {
  SKIFF_TRY(PkiFiles stored, read(directory));
  return parse(std::move(stored), directory);
}

Result<ClusterPki> ClusterPki::load_or_create(const Clock& clock, Random& random,
                                              const std::string& directory) {
  SKIFF_CHECK(
      pki::CertificateAuthority::load_or_create(clock, random, directory, "ca", "skiff-ca"));
  SKIFF_TRY(PkiFiles stored, read(directory));
  if (!stored.contains(kAccountKeyFile)) {
    stored[kAccountKeyFile] = pki::PrivateKey::generate(random).to_pem();
    SKIFF_CHECK(files::write_private(directory + "/" + kAccountKeyFile, stored[kAccountKeyFile]));
  }
  SKIFF_TRY(ClusterPki out, parse(std::move(stored), directory));
  if (!content_of(out.contents, kClusterIdFile).empty()) return out;
  // The file is needed only once the CA changes, so a full disk must not prevent the start.
  const std::string line = out.permanent_id + "\n";
  if (const Result<void> saved = files::write_public(directory + "/" + kClusterIdFile, line)) {
    out.contents[kClusterIdFile] = line;
  } else {
    log::error("membership", "failed to save the cluster ID", {{"error", saved.error()}});
  }
  return out;
}

bool ClusterPki::includes(std::string_view name) {
  return std::ranges::any_of(kPkiFiles, [&](const char* own) { return name == own; });
}

Result<std::string> read_permanent_id(const std::string& pki_directory) {
  const std::string prefix = pki_directory + "/";
  PkiFiles contents;
  for (const char* name : {kClusterIdFile, "ca.crt"})
    contents[name] = files::read_or_empty(prefix + name);
  return parse_permanent_id(contents, prefix);
}

api::Value export_trust_files(const ClusterPki& cluster) {
  api::Value out = api::Value::object();
  for (const char* name : kOptionalPkiFiles) {
    const std::string text = content_of(cluster.contents, name);
    if (!text.empty()) out.set(name, text);
  }
  return out;
}

Result<void> import_trust_files(const std::string& pki_directory, const api::Value& contents) {
  for (const char* name : kOptionalPkiFiles) {
    const auto& text = contents[name].as_string();
    if (!text.empty()) SKIFF_CHECK(daemon::write_protected(pki_directory + "/" + name, text));
  }
  return {};
}

}  // namespace skiff::membership
