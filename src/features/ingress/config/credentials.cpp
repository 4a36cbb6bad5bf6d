#include "config/credentials.hpp"

#include "skiff/lib/base/text.hpp"
#include "skiff/lib/http/tls.hpp"
#include "skiff/lib/pki/certificate.hpp"
#include "skiff/lib/pki/password.hpp"

namespace skiff::ingress {
namespace {

Result<void> load_users(corev1::Secret secret, bool key_per_user, Credentials& out) {
  std::string file = key_per_user ? "" : secret_value(secret, "auth");
  for (const api::Member& entry : secret.data().members()) {
    if (key_per_user)
      file += std::string(entry.name) + ":" + secret_value(secret, entry.name) + "\n";
  }
  std::string users;
  std::size_t count = 0;
  for (std::string_view line : split_nonempty(file, "\r\n")) {
    if (line.starts_with('#') || trim(line).empty()) continue;
    const std::string_view user = next_token(line, ':');
    const std::string_view hash = next_token(line, ':');  // a comment may follow
    ++count;
    if (const auto valid = pki::check_password_hash(hash); !valid) {
      return annotate(valid.error(), fmt::format("entry {}", count));
    }
    users.append(user).append(":").append(hash).append("\n");
  }
  if (users.empty()) return invalid(key_per_user ? "no users" : "no users in the key \"auth\"");
  out.htpasswd = std::move(users);
  return {};
}

// Without the text that may surround the certificates.
static Result<std::string> ca_bundle_of(corev1::Secret secret) {
  if (!secret_value(secret, "ca.crl").empty()) return invalid("ca.crl is not implemented");
  const auto certificates = pki::Certificate::all_from_pem(secret_value(secret, "ca.crt"));
  if (!certificates) return invalid("ca.crt is missing or invalid");
  std::string pem;
  for (const pki::Certificate& certificate : *certificates) pem += certificate.to_pem();
  return pem;
}

Result<void> load_client_ca(corev1::Secret secret, Credentials& out) {
  constexpr std::size_t kMaxCaBytes = 64 * 1024;  // each verification parses all of it
  if (secret_value(secret, "ca.crt").size() > kMaxCaBytes) return invalid("ca.crt exceeds 64 KiB");
  SKIFF_TRY(out.client_ca_pem, ca_bundle_of(secret));
  return {};
}

Result<void> load_backend_tls(corev1::Secret secret, bool verify, Credentials& out) {
  const http::TlsIdentity identity{secret_value(secret, "tls.crt"),
                                   secret_value(secret, "tls.key")};
  if (!identity.empty()) {
    SKIFF_CHECK(http::check_identity(identity));
  }
  if (verify || identity.empty()) {
    SKIFF_TRY(out.backend_ca_pem, ca_bundle_of(secret));
  }
  out.backend_certificate_pem = identity.certificate_pem;
  out.backend_key_pem = identity.key_pem;
  return {};
}

}  // namespace

std::string secret_value(corev1::Secret secret, std::string_view key) {
  auto text = base64_decode(secret.data()[key]);
  return text ? std::move(*text) : std::string();
}

Credentials load_credentials(const nginx::Annotations& annotations, const SecretLookup& lookup,
                             std::map<std::string, std::string>& problems) {
  Credentials out;
  const auto load = [&](const char* annotation, const std::string& name, const auto& read) {
    if (name.empty()) return;
    const Ptr<corev1::Secret> secret = lookup(name);
    const Result<void> loaded = secret ? read(*secret) : Result<void>(invalid("not found"));
    if (loaded) return;
    problems.emplace(std::string(nginx::kPrefix) + annotation,
                     "Secret " + name + ": " + loaded.error().message);
  };
  if (const auto& basic = annotations.basic_auth) {
    load("auth-secret", basic->secret,
         [&](corev1::Secret secret) { return load_users(secret, basic->key_per_user, out); });
  }
  if (const auto& client = annotations.client_auth) {
    load("auth-tls-secret", client->secret,
         [&](corev1::Secret secret) { return load_client_ca(secret, out); });
  }
  load("proxy-ssl-secret", annotations.backend.secret, [&](corev1::Secret secret) {
    return load_backend_tls(secret, annotations.backend.verify, out);
  });
  return out;
}

Result<std::string> ca_bundle_of(const Ptr<corev1::ConfigMap>& config_map) {
  constexpr std::size_t kMaxBundleBytes = 256 * 1024;
  if (!config_map) return Error{Code::not_found, "not found"};
  const auto& text = config_map->data()["ca.crt"];
  if (text.size() > kMaxBundleBytes) return Error{Code::too_large, "ca.crt exceeds 256 KiB"};
  const auto certificates = pki::Certificate::all_from_pem(text);
  if (!certificates) return Error{Code::invalid, "ca.crt does not hold valid PEM certificates"};
  std::string pem;
  for (const pki::Certificate& certificate : *certificates) pem += certificate.to_pem();
  return pem;
}

const Result<std::string>& CaBundles::get(const Ptr<corev1::ConfigMap>& config_map) {
  used_.insert(unused_.extract(config_map.object()));
  const auto known = used_.find(config_map.object());
  if (known != used_.end()) return known->second;
  return used_.emplace(config_map.object(), ca_bundle_of(config_map)).first->second;
}

}  // namespace skiff::ingress
