#include "skiff/program/membership/trust.hpp"

#include "skiff/lib/base/files.hpp"
#include "skiff/lib/base/text.hpp"

namespace skiff::membership {
namespace {

constexpr const char* kCaTrustFile = "ca-trust.crt";
constexpr const char* kCaCrossFile = "ca-cross.crt";
constexpr const char* kAccountTrustFile = "service-account-trust.pem";
constexpr const char* kClusterIdFile = "cluster-id";
constexpr const char* kOptionalPkiFiles[] = {kCaTrustFile, kCaCrossFile, kAccountTrustFile,
                                             kClusterIdFile};

// Returns "" for a missing file.
Result<std::string> read_optional_file(const std::string& path) {
  Result<std::string> text = files::read(path);
  if (!text && text.error().code == Code::not_found) return std::string();
  return text;
}

Result<std::vector<pki::Certificate>> read_authorities(const std::string& path) {
  SKIFF_TRY(const std::string text, read_optional_file(path));
  if (trim(text).empty()) return std::vector<pki::Certificate>();
  SKIFF_TRY(auto all, annotate(pki::Certificate::all_from_pem(text), path));
  for (const pki::Certificate& certificate : all) {
    if (certificate.is_authority()) continue;
    return Error{Code::invalid,
                 path + ": \"" + certificate.subject().common_name + "\" is not a CA certificate"};
  }
  return all;
}

void add_to_bundle(std::string& bundle, const pki::Certificate& certificate) {
  const std::string pem = certificate.to_pem();
  if (bundle.find(pem) == std::string::npos) bundle += pem;
}

}  // namespace

Result<Trust> load_trust(const std::string& pki_directory) {
  const std::string prefix = pki_directory + "/";
  SKIFF_TRY(const auto chain, read_authorities(prefix + "ca.crt"));
  SKIFF_TRY(const auto others, read_authorities(prefix + kCaTrustFile));
  SKIFF_TRY(const auto cross, read_authorities(prefix + kCaCrossFile));
  if (chain.empty()) return Error{Code::not_found, prefix + "ca.crt is missing or empty"};
  Trust out;
  // Trusting the issuers too would let their other certificates authenticate to the cluster.
  out.ca_pem = chain.front().to_pem();
  for (const pki::Certificate& certificate : others) add_to_bundle(out.ca_pem, certificate);
  out.published_ca_pem = out.ca_pem;
  for (const pki::Certificate& issuer : chain) add_to_bundle(out.published_ca_pem, issuer);
  for (const pki::Certificate& link : cross) add_to_bundle(out.cross_certificates_pem, link);
  SKIFF_TRY(const std::string keys_pem, read_optional_file(prefix + kAccountTrustFile));
  if (trim(keys_pem).empty()) return out;
  SKIFF_TRY(out.service_account_keys,
            annotate(pki::PublicKey::all_from_pem(keys_pem), prefix + kAccountTrustFile));
  return out;
}

Result<std::string> read_permanent_id(const std::string& pki_directory) {
  SKIFF_TRY(const std::string text, read_optional_file(pki_directory + "/" + kClusterIdFile));
  if (!trim(text).empty()) return std::string(trim(text));
  SKIFF_TRY(const std::string pem, files::read(pki_directory + "/ca.crt"));
  SKIFF_TRY(const auto certificate, pki::Certificate::from_pem(pem));
  return certificate.fingerprint();
}

Result<std::string> load_or_create_permanent_id(const std::string& pki_directory) {
  const std::string path = pki_directory + "/" + kClusterIdFile;
  SKIFF_TRY(const std::string text, read_optional_file(path));
  SKIFF_TRY(std::string id, read_permanent_id(pki_directory));
  if (!trim(text).empty()) return id;
  // The file is needed only once the CA changes, so a full disk must not prevent the start.
  if (const Result<void> saved = files::write_public(path, id + "\n"); !saved) {
    log::error("membership", "failed to save the cluster ID", {{"error", saved.error()}});
  }
  return id;
}

Result<api::Value> export_trust_files(const std::string& pki_directory) {
  api::Value out = api::Value::object();
  for (const char* name : kOptionalPkiFiles) {
    SKIFF_TRY(const std::string text, read_optional_file(pki_directory + "/" + name));
    if (!text.empty()) out.set(name, text);
  }
  return out;
}

Result<void> import_trust_files(const std::string& pki_directory, const api::Value& contents) {
  for (const char* name : kOptionalPkiFiles) {
    const auto& text = contents[name].as_string();
    if (!text.empty()) SKIFF_CHECK(files::write_private(pki_directory + "/" + name, text));
  }
  return {};
}

}  // namespace skiff::membership
