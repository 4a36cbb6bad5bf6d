#include "skiff/program/daemon/access_options.hpp"

#include <algorithm>
#include <charconv>
#include <filesystem>

#include "skiff/api/editors/config.hpp"
#include "skiff/lib/base/files.hpp"
#include "skiff/lib/base/text.hpp"
#include "skiff/program/cmdutil/yaml_file.hpp"
#include "skiff/program/daemon/options.hpp"

namespace skiff::daemon {

std::shared_ptr<AccessOptions> default_access_options() {
  return std::make_shared<AccessOptions>();
}

namespace {

using api::Value;

void add_audit_flags(cmdutil::Flags& f, apiserver::AuditSettings& a) {
  f.group("Audit logging");
  f.add("audit-policy-file", &a.policy_file, "FILE",
        "audit policy file (default: log writes, reads of Secrets, and connections to pods)");
  f.add(
      "audit-log-path", &a.log_path, "FILE",
      "audit log file; - for standard output, none to disable (default DATA_DIR/audit/audit.log)");
  f.add("audit-log-maxsize", &a.max_size, "MB",
        "size in MB at which the audit log is rotated (default 10)");
  f.add("audit-log-maxbackup", &a.max_backups, "N",
        "number of rotated audit log files to keep (default 10)");
  f.add("audit-log-maxage", &a.max_age, "DAYS",
        "number of days to keep rotated audit log files (default 30)");
  f.add("audit-webhook-config-file", &a.webhook_config, "FILE",
        "kubeconfig of a webhook that receives audit events");
}

void add_oidc_flags(cmdutil::Flags& f, AccessOptions& o) {
  f.group("OIDC authentication");
  f.add("oidc-issuer-url", &o.oidc_issuer, "URL",
        "issuer URL of the OpenID Connect (OIDC) provider that authenticates users");
  f.add("oidc-client-id", &o.oidc_client, "ID", "OIDC client ID; must match the token's aud claim");
  f.add("oidc-ca-file", &o.oidc_ca, "FILE",
        "CA bundle that verifies the OIDC provider (default: system CAs)");
  f.add("oidc-username-claim", &o.oidc_username_claim, "CLAIM",
        "OIDC claim used as the user name (default sub)");
  f.add(
      "oidc-username-prefix", &o.oidc_username_prefix, "TEXT",
      "prefix for OIDC user names; - for none (default ISSUER_URL#, or none for the email claim)");
  f.add("oidc-groups-claim", &o.oidc_groups_claim, "CLAIM",
        "OIDC claim that lists the user's groups");
  f.add("oidc-groups-prefix", &o.oidc_groups_prefix, "TEXT", "prefix for OIDC group names");
  f.add("oidc-required-claim", &o.oidc_required, "CLAIM=VALUE,...",
        "claims and values that an OIDC token must contain");
  f.add("oidc-signing-algs", &o.access.authentication.algorithms, "NAME,...",
        "accepted signing algorithms for OIDC tokens (default RS256)");
}

void add_auth_flags(cmdutil::Flags& f, AccessOptions& o) {
  f.group("Authentication");
  f.add("token-auth-file", &o.token_file, "FILE",
        "static token file with one user per line: TOKEN,NAME,UID,\"GROUP,...\"");
  apiserver::AuthenticationSettings& authentication = o.access.authentication;
  f.add("authentication-config", &authentication.config_file, "FILE",
        "AuthenticationConfiguration file with JWT issuers, claim mappings and validation rules");
  f.add("authentication-token-webhook-config-file", &authentication.webhook_config, "FILE",
        "kubeconfig of a webhook that authenticates bearer tokens");
  f.add("authentication-token-webhook-version", &authentication.webhook_version, "VERSION",
        "TokenReview API version sent to the authentication webhook (default v1beta1)");
  f.add("authentication-token-webhook-cache-ttl", &o.token_webhook_ttl, "DURATION",
        "how long to cache responses of the authentication webhook (default 2m)");
  apiserver::AuthorizationSettings& authorization = o.access.authorization;
  f.group("Authorization");
  f.add("authorization-config", &authorization.config_file, "FILE",
        "AuthorizationConfiguration file with the ordered list of authorizers");
  f.add("authorization-mode", &authorization.modes, "MODE,...",
        "ordered list of authorizers: Node, RBAC, Webhook, AlwaysAllow, AlwaysDeny (default "
        "Node,RBAC)");
  f.add("authorization-webhook-config-file", &authorization.webhook_config, "FILE",
        "kubeconfig of the authorization webhook, for --authorization-mode Webhook");
  f.add("authorization-webhook-version", &authorization.webhook_version, "VERSION",
        "SubjectAccessReview API version sent to the authorization webhook (default v1beta1)");
  f.add("authorization-webhook-cache-authorized-ttl", &o.authorization_webhook_authorized_ttl,
        "DURATION",
        "how long to cache requests that the authorization webhook allowed (default 5m)");
  f.add("authorization-webhook-cache-unauthorized-ttl", &o.authorization_webhook_unauthorized_ttl,
        "DURATION",
        "how long to cache requests that the authorization webhook denied (default 30s)");
}

// The --oidc-... flags as an entry of an AuthenticationConfiguration.
Result<Value> oidc_entry(const AccessOptions& o) {
  if (o.oidc_issuer.empty() && o.oidc_client.empty()) return Value();
  if (o.oidc_issuer.empty() || o.oidc_client.empty()) {
    return bad_request("--oidc-issuer-url and --oidc-client-id must be set together");
  }
  Value out;
  const auto jwt = api::edit<api::configv1::JWTAuthenticator>(out);
  jwt.issuer().set_url(o.oidc_issuer).audiences().add(o.oidc_client);
  if (!o.oidc_ca.empty()) {
    SKIFF_TRY(std::string pem, files::read(o.oidc_ca));
    jwt.issuer().set_certificate_authority(std::move(pem));
  }
  std::string prefix = o.oidc_username_prefix;
  if (prefix.empty() && o.oidc_username_claim != "email") prefix = o.oidc_issuer + "#";
  if (prefix == "-") prefix.clear();
  jwt.claim_mappings().username().set_claim(o.oidc_username_claim).set_prefix(Value(prefix));
  if (!o.oidc_groups_claim.empty()) {
    jwt.claim_mappings()
        .groups()
        .set_claim(o.oidc_groups_claim)
        .set_prefix(Value(o.oidc_groups_prefix));
  }
  jwt.claim_validation_rules().reset();
  for (const std::string& required : o.oidc_required) {
    const std::size_t equals = required.find('=');
    if (equals == std::string::npos || equals == 0) {
      return bad_request("--oidc-required-claim " + required + ": expected CLAIM=VALUE");
    }
    jwt.claim_validation_rules()
        .add()
        .set_claim(required.substr(0, equals))
        .set_required_value(required.substr(equals + 1));
  }
  return out;
}

// A plugin's configuration may be in a separate file, relative to the one that names it.
Result<Value> read_admission_config(const std::filesystem::path& file) {
  SKIFF_TRY(Value document, cmdutil::read_yaml_file(file));
  if (!document.is_object()) return document;
  for (const auto plugin :
       api::edit<api::configv1::AdmissionConfiguration>(document).plugins().items()) {
    const std::string& path = plugin.view().path();
    if (path.empty()) continue;
    SKIFF_TRY(const Value configuration, cmdutil::read_yaml_file(file.parent_path() / path));
    plugin.set_configuration(configuration);
  }
  return document;
}

Result<void> read_duration_flag(const std::string& text, const char* flag, Duration& out) {
  if (text.empty()) return {};
  const auto span = parse_duration_flag(text);
  if (!span) return annotate(span.error(), flag);
  out = *span;
  return {};
}

}  // namespace

Result<apiserver::AccessSettings> access_settings(const AccessOptions& o,
                                                  const std::string& data_dir) {
  apiserver::AccessSettings out = o.access;
  if (out.audit.log_path.empty()) out.audit.log_path = data_dir + "/audit/audit.log";
  if (out.audit.log_path == "none") out.audit.log_path.clear();
  SKIFF_TRY(out.authentication.jwt, oidc_entry(o));
  SKIFF_CHECK(read_duration_flag(o.token_webhook_ttl, "--authentication-token-webhook-cache-ttl",
                                 out.authentication.webhook_cache_ttl));
  SKIFF_CHECK(read_duration_flag(o.authorization_webhook_authorized_ttl,
                                 "--authorization-webhook-cache-authorized-ttl",
                                 out.authorization.webhook_authorized_ttl));
  SKIFF_CHECK(read_duration_flag(o.authorization_webhook_unauthorized_ttl,
                                 "--authorization-webhook-cache-unauthorized-ttl",
                                 out.authorization.webhook_unauthorized_ttl));
  const auto& modes = out.authorization.modes;
  const bool webhook = std::find(modes.begin(), modes.end(), "Webhook") != modes.end();
  if (webhook == out.authorization.webhook_config.empty()) {
    return bad_request(
        "--authorization-mode Webhook and --authorization-webhook-config-file must be set "
        "together");
  }
  return out;
}

Result<std::shared_ptr<const registry::AdmissionSettings>> admission_settings(
    const AccessOptions& o) {
  Value configuration;
  if (!o.admission_config.empty()) {
    SKIFF_TRY(configuration, read_admission_config(o.admission_config));
  }
  auto settings =
      registry::admission_settings(o.enabled_admission, o.disabled_admission, configuration);
  if (!settings) return settings.error();
  return std::make_shared<const registry::AdmissionSettings>(std::move(*settings));
}

void add_access_flags(cmdutil::Flags& f, AccessOptions& o) {
  f.group("Admission control");
  f.add("enable-admission-plugins", &o.enabled_admission, "NAME,...",
        "admission plugins to enable in addition to the default ones");
  f.add("disable-admission-plugins", &o.disabled_admission, "NAME,...",
        "default admission plugins to disable");
  f.add("admission-control-config-file", &o.admission_config, "FILE",
        "AdmissionConfiguration file with admission plugin settings, such as Pod Security defaults "
        "and exemptions");
  add_audit_flags(f, o.access.audit);
  add_oidc_flags(f, o);
  add_auth_flags(f, o);
}

Result<void> read_join_token_files(ServerOptions& o) {
  // A machine that has joined needs no token, and must still start after the file was deleted.
  std::error_code ec;
  const bool joined = (!o.server.empty() || !o.servers.empty()) &&
                      std::filesystem::exists(o.data_dir + "/pki/ca.crt", ec);
  for (const auto& [flag, path, token] :
       {std::tuple("--token-file", o.access->join_token_file, &o.token),
        std::tuple("--agent-token-file", o.access->agent_token_file, &o.agent_token)}) {
    if (path.empty()) continue;
    const Result<std::string> text = files::read(path);
    if (!text && joined && text.error().code == Code::not_found) continue;
    if (!text) return annotate(text.error(), flag);
    *token = trim(*text, " \t\r\n");
    if (token->empty() || token->find('\n') != std::string::npos) {
      return bad_request(std::string(flag) + " " + path + ": expected one line with a token");
    }
  }
  return {};
}

}  // namespace skiff::daemon
