#include "skiff/program/server/access_options.hpp"

#include <algorithm>
#include <filesystem>
#include <iterator>
#include <set>

#include "skiff/api/config_formats.hpp"
#include "skiff/api/editors/config.hpp"
#include "skiff/lib/base/files.hpp"
#include "skiff/lib/base/log.hpp"
#include "skiff/lib/base/text.hpp"
#include "skiff/lib/pki/trust_store.hpp"
#include "skiff/program/daemon/settings.hpp"

namespace skiff::server {
namespace {

using api::Value;

void add_audit_flags(cmdutil::Flags& f, apiserver::AuditSettings& o) {
  constexpr cmdutil::Between<std::int64_t> kLimit{0, INT32_MAX};
  f.group("Audit logging");
  f.add("audit-policy-file", &o.policy_file, "FILE",
        "audit policy file (default: log writes, reads of Secrets, and connections to pods)");
  f.add(
      "audit-log-path", &o.log_path, "FILE",
      "audit log file; - for standard output, none to disable (default DATA_DIR/audit/audit.log)");
  f.add("audit-log-maxsize", &o.max_size, "MB",
        "size in MB at which the audit log is rotated (default {})", kLimit);
  f.add("audit-log-maxbackup", &o.max_backups, "N",
        "number of rotated audit log files to keep (default {})", kLimit);
  f.add("audit-log-maxage", &o.max_age, "DAYS",
        "number of days to keep rotated audit log files (default {})", kLimit);
  f.add("audit-webhook-config-file", &o.webhook_config, "FILE",
        "kubeconfig of a webhook that receives audit events");
}

void add_oidc_flags(cmdutil::Flags& f, OidcOptions& o) {
  f.group("OIDC authentication");
  f.add("oidc-issuer-url", &o.issuer, "URL",
        "issuer URL of the OpenID Connect (OIDC) provider that authenticates users");
  f.add("oidc-client-id", &o.client, "ID", "OIDC client ID; must match the token's aud claim");
  f.add("oidc-ca-file", &o.ca, "FILE",
        "CA bundle that verifies the OIDC provider (default: system CAs)");
  f.add("oidc-username-claim", &o.username_claim, "CLAIM",
        "OIDC claim used as the user name (default {})");
  f.add(
      "oidc-username-prefix", &o.username_prefix, "TEXT",
      "prefix for OIDC user names; - for none (default ISSUER_URL#, or none for the email claim)");
  f.add("oidc-groups-claim", &o.groups_claim, "CLAIM", "OIDC claim that lists the user's groups");
  f.add("oidc-groups-prefix", &o.groups_prefix, "TEXT", "prefix for OIDC group names");
  f.add("oidc-required-claim", &o.required, "CLAIM=VALUE,...",
        "claims and values that an OIDC token must contain");
}

void add_authentication_flags(cmdutil::Flags& f, apiserver::AuthenticationSettings& o) {
  f.group("OIDC authentication");
  f.add("oidc-signing-algs", &o.algorithms, "NAME,...",
        "accepted signing algorithms for OIDC tokens (default {})");
  f.group("Authentication");
  f.add("authentication-config", &o.config_file, "FILE",
        "AuthenticationConfiguration file with JWT issuers, claim mappings and validation rules");
  f.add("authentication-token-webhook-config-file", &o.webhook_config, "FILE",
        "kubeconfig of a webhook that authenticates bearer tokens");
  f.add("authentication-token-webhook-version", &o.webhook_version, "VERSION",
        "TokenReview API version sent to the authentication webhook (default {})",
        daemon::empty_means(o.webhook_version, cmdutil::OneOf{"v1", "v1beta1"}));
  f.add("authentication-token-webhook-cache-ttl", &o.webhook_cache_ttl, "DURATION",
        "how long to cache responses of the authentication webhook (default {})",
        daemon::empty_means(o.webhook_cache_ttl, cmdutil::parse_duration));
}

void add_request_header_flags(cmdutil::Flags& f, std::string& ca_file,
                              apiserver::RequestHeaderSettings& o) {
  f.add("requestheader-client-ca-file", &ca_file, "FILE",
        "CA bundle that verifies an authenticating proxy, which may then name any user");
  f.add("requestheader-allowed-names", &o.allowed_names, "NAME,...",
        "common names that the proxy's certificate may have (default: any)");
  f.add("requestheader-username-headers", &o.username_headers, "HEADER,...",
        "headers in which the proxy names the user");
  f.add("requestheader-uid-headers", &o.uid_headers, "HEADER,...", "headers with the user's UID");
  f.add("requestheader-group-headers", &o.group_headers, "HEADER,...",
        "headers with the user's groups");
  f.add("requestheader-extra-headers-prefix", &o.extra_prefixes, "PREFIX,...",
        "prefixes of the headers with the user's extra attributes");
}

Result<std::string> read_ca_bundle(const std::string& path) {
  SKIFF_TRY(std::string pem, files::read(path));
  SKIFF_CHECK(pki::TrustStore().add_pem(pem, pki::TrustStore::IfInvalid::fail));
  return pem;
}

void add_authorization_flags(cmdutil::Flags& f, apiserver::AuthorizationSettings& o) {
  f.group("Authorization");
  f.add("authorization-config", &o.config_file, "FILE",
        "AuthorizationConfiguration file with the ordered list of authorizers");
  f.add("authorization-mode", &o.modes, "MODE,...",
        "ordered list of authorizers: Node, RBAC, ABAC, Webhook, AlwaysAllow, AlwaysDeny (default "
        "{})",
        cmdutil::OneOf{"Node", "RBAC", "ABAC", "Webhook", "AlwaysAllow", "AlwaysDeny"});
  f.add("authorization-policy-file", &o.policy_file, "FILE",
        "policies for --authorization-mode ABAC, one on each line");
  f.add("authorization-webhook-config-file", &o.webhook_config, "FILE",
        "kubeconfig of the authorization webhook, for --authorization-mode Webhook");
  f.add("authorization-webhook-version", &o.webhook_version, "VERSION",
        "SubjectAccessReview API version sent to the authorization webhook (default {})",
        daemon::empty_means(o.webhook_version, cmdutil::OneOf{"v1", "v1beta1"}));
  f.add("authorization-webhook-cache-authorized-ttl", &o.webhook_authorized_ttl, "DURATION",
        "how long to cache requests that the authorization webhook allowed (default {})",
        daemon::empty_means(o.webhook_authorized_ttl, cmdutil::parse_duration));
  f.add("authorization-webhook-cache-unauthorized-ttl", &o.webhook_unauthorized_ttl, "DURATION",
        "how long to cache requests that the authorization webhook denied (default {})",
        daemon::empty_means(o.webhook_unauthorized_ttl, cmdutil::parse_duration));
}

// The --oidc-... flags as an entry of an AuthenticationConfiguration.
Result<Value> oidc_entry(const OidcOptions& o) {
  Value out;
  if (o.issuer.empty()) return out;
  const auto jwt = api::edit<api::configv1::JWTAuthenticator>(out);
  jwt.issuer().set_url(o.issuer).audiences().add(o.client);
  if (!o.ca.empty()) {
    SKIFF_TRY(std::string pem, files::read(o.ca));
    jwt.issuer().set_certificate_authority(std::move(pem));
  }
  std::string prefix = o.username_prefix;
  if (prefix.empty() && o.username_claim != "email") prefix = o.issuer + "#";
  if (prefix == "-") prefix.clear();
  jwt.claim_mappings().username().set_claim(o.username_claim).set_prefix(Value(prefix));
  if (!o.groups_claim.empty()) {
    jwt.claim_mappings().groups().set_claim(o.groups_claim).set_prefix(Value(o.groups_prefix));
  }
  jwt.claim_validation_rules().reset();
  for (const auto& [claim, value] : o.required) {
    jwt.claim_validation_rules().add().set_claim(claim).set_required_value(value);
  }
  return out;
}

// As upstream, takes a file of no bytes for the defaults, but not one with only comments.
Result<Value> read_plugin_config(const std::string& path, std::string_view plugin) {
  SKIFF_TRY(const std::string bytes, files::read(path));
  SKIFF_TRY(Value document,
            api::decode_config_file(path, bytes, api::admission_plugin_format(plugin)));
  if (document.is_null() && !bytes.empty()) return bad_request(path + ": the file has no document");
  return document;
}

// A plugin's configuration may be in a separate file, relative to the one that names it. As
// upstream, the first entry of a plugin counts, and its `configuration` before its `path`.
Result<Value> read_admission_config(const std::filesystem::path& file) {
  using api::configv1::AdmissionConfiguration;
  SKIFF_TRY(const Value given, api::read_config_file(file, api::admission_format()));
  Value out = Value::object({{"kind", "AdmissionConfiguration"}});
  auto plugins = api::edit<AdmissionConfiguration>(out).plugins();
  if (given.has("podNodeSelectorPluginConfig") && !given.has("plugins")) {  // the oldest format
    plugins.add().set_name("PodNodeSelector").set_configuration(given);
    return out;
  }
  if (!given.has("kind"))
    return bad_request(file.string() + ": expected kind: AdmissionConfiguration");
  std::set<std::string> names;
  for (const auto plugin : AdmissionConfiguration(given).plugins()) {
    const std::string name = plugin.name();
    Value configuration = plugin.configuration();
    const bool is_first = names.insert(name).second;
    if (!is_first || (!configuration.is_null() && !plugin.path().empty())) {
      log::warn("server", "ignoring the second configuration of a plugin, as Kubernetes does",
                {{"file", file.string()}, {"plugin", name}});
    }
    if (!is_first) continue;
    if (configuration.is_null() && !plugin.path().empty()) {
      SKIFF_TRY(configuration, read_plugin_config(file.parent_path() / plugin.path().view(), name));
    }
    plugins.add().set_name(name).set_configuration(configuration);
  }
  return out;
}

constexpr std::size_t kColumns = 3;  // excluding the optional groups

// Removes the first value and its comma from `line`, and returns the value.
Result<std::string> take_value(std::string_view& line) {
  if (!line.starts_with('"')) return std::string(next_token(line, ','));
  std::string out;
  for (std::size_t at = 1; at < line.size(); ++at) {
    if (line[at] != '"') {
      out += line[at];
    } else if (line.substr(at + 1).starts_with('"')) {
      out += line[at++];
    } else {
      const std::string_view rest = line.substr(at + 1);
      if (!rest.empty() && rest.front() != ',') break;
      line = rest.substr(std::min<std::size_t>(1, rest.size()));
      return out;
    }
  }
  return Error{Code::bad_request, "unterminated quoted value"};
}

Result<std::vector<std::string>> values_of(std::string_view line) {
  std::vector<std::string> out;
  while (!line.empty()) {
    SKIFF_TRY(out.emplace_back(), take_value(line));
  }
  return out;
}

apiserver::StaticToken token_of(std::vector<std::string> values) {
  apiserver::StaticToken out;
  out.token = std::move(values[0]);
  out.user.name = std::move(values[1]);
  if (values.size() >= kColumns) out.user.uid = std::move(values[2]);
  if (values.size() > kColumns) {
    for (std::string_view groups = values[kColumns]; !groups.empty();) {
      out.user.groups.emplace_back(trim(next_token(groups, ',')));
    }
  }
  return out;
}

}  // namespace

void AccessOptions::add_flags(cmdutil::Flags& f) {
  f.group("Admission control");
  f.add("enable-admission-plugins", &enabled_admission, "NAME,...",
        "admission plugins to enable in addition to the default ones");
  f.add("disable-admission-plugins", &disabled_admission, "NAME,...",
        "default admission plugins to disable");
  f.add("admission-control-config-file", &admission_config, "FILE",
        "AdmissionConfiguration file with admission plugin settings, such as Pod Security defaults "
        "and exemptions");
  add_audit_flags(f, settings.audit);
  add_oidc_flags(f, oidc);
  f.group("Authentication");
  f.add("token-auth-file", &token_file, "FILE",
        "static token file with one user per line: TOKEN,NAME,UID,\"GROUP,...\"");
  add_authentication_flags(f, settings.authentication);
  add_request_header_flags(f, request_header_ca, settings.authentication.request_header);
  add_authorization_flags(f, settings.authorization);
}

Result<void> AccessOptions::complete(const std::string& data_dir) {
  if (settings.audit.log_path.empty()) settings.audit.log_path = data_dir + "/audit/audit.log";
  if (settings.audit.log_path == "none") settings.audit.log_path.clear();
  if (oidc.issuer.empty() != oidc.client.empty()) {
    return bad_request("--oidc-issuer-url and --oidc-client-id must be set together");
  }
  if (contains(settings.authorization.modes, "ABAC") ==
      settings.authorization.policy_file.empty()) {
    return bad_request(
        "--authorization-mode ABAC and --authorization-policy-file must be set together");
  }
  const bool webhook = std::ranges::count(settings.authorization.modes, "Webhook") != 0;
  if (webhook != settings.authorization.webhook_config.empty()) return {};
  return bad_request(
      "--authorization-mode Webhook and --authorization-webhook-config-file must be set together");
}

Result<void> AccessOptions::load_files() {
  SKIFF_TRY(settings.authentication.jwt, oidc_entry(oidc));
  SKIFF_CHECK(add_token_file(token_file, static_tokens));
  if (!request_header_ca.empty()) {
    SKIFF_TRY(settings.authentication.request_header.ca_pem,
              annotate(read_ca_bundle(request_header_ca), "--requestheader-client-ca-file"));
  } else if (!settings.authentication.request_header.username_headers.empty()) {
    log::warn("server", "--requestheader-* have no effect without --requestheader-client-ca-file");
  }
  SKIFF_TRY(admission, read_admission());
  return {};
}

Result<std::shared_ptr<const registry::AdmissionSettings>> AccessOptions::read_admission() const {
  Value configuration;
  if (!admission_config.empty()) {
    SKIFF_TRY(configuration, read_admission_config(admission_config));
  }
  SKIFF_TRY(auto plugins,
            registry::admission_settings(enabled_admission, disabled_admission, configuration));
  return std::make_shared<const registry::AdmissionSettings>(std::move(plugins));
}

Result<std::vector<apiserver::StaticToken>> parse_token_file(std::string_view text) {
  std::vector<apiserver::StaticToken> out;
  for (int number = 1; !text.empty(); ++number) {
    const std::string_view line = trim(next_token(text, '\n'), "\r");
    if (line.empty()) continue;
    const std::string where = fmt::format("line {}", number);
    // An empty UID at the end counts as a column: `token,name,`.
    const auto commas = static_cast<std::size_t>(std::count(line.begin(), line.end(), ','));
    SKIFF_TRY(auto values, annotate(values_of(line), where));
    if (commas + 1 < kColumns || values.size() + 1 < kColumns) {
      return Error{Code::bad_request, where + ": expected TOKEN,NAME,UID and \"GROUP,...\""};
    }
    apiserver::StaticToken token = token_of(std::move(values));
    if (!token.token.empty()) out.push_back(std::move(token));
  }
  return out;
}

Result<void> add_token_file(const std::string& path, std::vector<apiserver::StaticToken>& tokens) {
  if (path.empty()) return {};
  const std::string flag = "--token-auth-file " + path;
  SKIFF_TRY(const auto bytes, annotate(files::read(path), flag));
  SKIFF_TRY(const auto text, annotate(api::decode_text(bytes), flag));
  SKIFF_TRY(auto read, annotate(parse_token_file(text), flag));
  std::ranges::move(read, std::back_inserter(tokens));
  return {};
}

}  // namespace skiff::server
