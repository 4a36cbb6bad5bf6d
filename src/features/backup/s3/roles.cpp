#include "s3/roles.hpp"

#include <fmt/format.h>

#include <algorithm>
#include <map>

#include "s3/bucket.hpp"
#include "s3/xml.hpp"
#include "skiff/api/value.hpp"
#include "skiff/lib/base/files.hpp"
#include "skiff/lib/base/log.hpp"
#include "skiff/lib/base/seconds.hpp"
#include "skiff/lib/base/text.hpp"
#include "skiff/lib/http/connect_limits.hpp"
#include "skiff/lib/http/proxy.hpp"
#include "skiff/lib/http/redirect.hpp"

namespace skiff::s3 {
namespace {

constexpr Duration kRenewalLead = 5min;
// Outside EC2, nothing answers at the address of the instance's metadata.
constexpr Duration kInstanceTimeout = 2s;
constexpr std::size_t kMaxRoleResponseBytes = 64 * 1024;
constexpr const char* kWebIdentityFile = "AWS_WEB_IDENTITY_TOKEN_FILE";
constexpr const char* kContainerTokenFile = "AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE";

Error no_credentials(std::string_view cause) {
  return {Code::unauthorized,
          fmt::format("there are no credentials for S3: set AWS_ACCESS_KEY_ID and "
                      "AWS_SECRET_ACCESS_KEY, use --s3-credentials FILE, or give this machine a "
                      "role ({})",
                      cause)};
}

bool fits_header(std::string_view value) {
  return std::ranges::all_of(value, [](char c) { return c >= ' ' && c <= '~'; });
}

bool is_enabled(const Environment& environment, const char* variable) {
  return iequals(environment(variable), "true");
}

// `field` returns a field of the response by its name.
template <class Field>
Result<Role::Temporary> temporary_credentials(Field field, const char* token_name) {
  const Credentials found{field("AccessKeyId"), field("SecretAccessKey"), field(token_name)};
  // A container's credentials may be permanent.
  const std::string expiration = field("Expiration");
  const Result<WallTime> expiry = parse_clamped_time(expiration);
  if (found.key_id.empty() || found.secret.empty() || (!expiry && !expiration.empty()) ||
      !fits_header(found.key_id + found.session_token)) {
    return Error{Code::unauthorized, "the response has no valid credentials"};
  }
  return Role::Temporary{found, expiry ? *expiry : WallTime::max()};
}

Result<Role::Temporary> from_json(std::string_view body) {
  const Result<api::Value> document = api::parse_json(body);
  const auto field = [&](std::string_view name) {
    return document ? std::string((*document)[name].as_string()) : "";
  };
  return temporary_credentials(field, "Token");
}

Result<Role::Temporary> from_xml(std::string_view body) {
  constexpr std::string_view kParent =
      "AssumeRoleWithWebIdentityResponse/AssumeRoleWithWebIdentityResult/Credentials/";
  std::map<std::string, std::string> fields;
  const XmlVisitor each = [&](std::string_view path, const std::string& text) {
    if (path.starts_with(kParent)) fields[std::string(path.substr(kParent.size()))] = trim(text);
  };
  if (!read_xml(body, each)) fields.clear();
  return temporary_credentials([&](const char* name) { return fields[name]; }, "SessionToken");
}

// Returns the body of a successful response.
Task<Result<std::string>> ask_provider(http::Client* client, http::ClientRequest request) {
  const std::string url = request.url;
  request.max_body = kMaxRoleResponseBytes;
  auto response = co_await http::request_with_redirects(client, std::move(request));
  if (response && response->status == 200) co_return std::move(response->body);
  Error error =
      response ? error_from_response(response->status, response->body, url) : response.error();
  error.code = is_transient(response) ? Code::unavailable : Code::unauthorized;
  co_return error;
}

std::string without_trailing_slash(std::string url) {
  while (url.ends_with('/')) url.pop_back();
  return url;
}

std::string instance_endpoint(const Environment& environment) {
  const std::string chosen = environment("AWS_EC2_METADATA_SERVICE_ENDPOINT");
  if (!chosen.empty()) return without_trailing_slash(chosen);
  return iequals(environment("AWS_EC2_METADATA_SERVICE_ENDPOINT_MODE"), "ipv6")
             ? "http://[fd00:ec2::254]"
             : "http://169.254.169.254";
}

}  // namespace

Result<std::optional<std::string>> container_credentials_url(const Environment& environment) {
  constexpr const char* kVariable = "AWS_CONTAINER_CREDENTIALS_FULL_URI";
  std::string text = environment(kVariable);
  if (const std::string path = environment("AWS_CONTAINER_CREDENTIALS_RELATIVE_URI");
      !path.empty()) {
    text = "http://169.254.170.2" + (path.starts_with('/') ? path : "/" + path);
  }
  if (text.empty()) return std::optional<std::string>();
  SKIFF_TRY(const http::Url url, annotate(http::Url::parse(text), kVariable));
  if (!url.tls && !http::bypasses_proxy(url, "169.254.170.2,169.254.170.23,fd00:ec2::23") &&
      !http::allow_plain_http(url)) {
    return bad_request(fmt::format("{}: use HTTPS, or add {} to SKIFF_PLAIN_HTTP_HOSTS", kVariable,
                                   url.authority()));
  }
  return std::optional(std::move(text));
}

Role::Role(Env env, const Settings& settings)
    : env_(env),
      environment_(settings.environment),
      region_(settings.region),
      client_(env, {.tls = {.ca_pem = settings.ca_pem, .trust_system_too = true},
                    .connect_timeout = http::kLimitEachStep}) {}

Task<Result<Credentials>> Role::credentials() {
  if (cached_ && env_.clock->wall() + kRenewalLead < cached_->expiry) {
    co_return cached_->credentials;
  }
  Result<Temporary> fetched = co_await fetch();
  if (fetched) {
    cached_ = std::move(*fetched);
  } else if (cached_ && env_.clock->wall() < cached_->expiry) {
    log::warn("s3", "failed to renew the role's credentials", {{"error", fetched.error()}});
  } else {
    co_return fetched.error();
  }
  co_return cached_->credentials;
}

// A source that the environment names is the only one: the next would be another identity.
Task<Result<Role::Temporary>> Role::fetch() {
  if (!environment_(kWebIdentityFile).empty()) {
    co_return annotate(co_await from_web_identity(), "the web identity's credentials for S3");
  }
  SKIFF_CO_TRY(const auto container, container_credentials_url(environment_));
  if (container) {
    co_return annotate(co_await from_container(*container), "the container's credentials for S3");
  }
  if (is_enabled(environment_, "AWS_EC2_METADATA_DISABLED")) {
    co_return no_credentials("AWS_EC2_METADATA_DISABLED is set");
  }
  co_return co_await from_instance();
}

// Tokens are rotated, so the file is read each time.
Task<Result<std::string>> Role::read_token(const char* variable) {
  const std::string path = environment_(variable);
  const auto read = [&] { return annotate(files::read(path), variable); };
  SKIFF_CO_TRY(const std::string text, co_await env_.blocking->run(read));
  co_return std::string(trim(text));
}

Task<Result<Role::Temporary>> Role::from_web_identity() {
  SKIFF_CO_TRY(std::string token, co_await read_token(kWebIdentityFile));
  const std::string role = environment_("AWS_ROLE_ARN");  // MinIO needs none
  const std::string session = environment_("AWS_ROLE_SESSION_NAME");
  http::Query form;
  form.add("Action", "AssumeRoleWithWebIdentity");
  form.add("Version", "2011-06-15");
  if (!role.empty()) form.add("RoleArn", role);
  form.add("RoleSessionName", session.empty() ? "skiff" : session);
  form.add("WebIdentityToken", std::move(token));
  http::ClientRequest request{.method = http::Method::post, .body = form.to_string()};
  request.url = service_endpoint("sts", region_, environment_);
  request.headers.add("Content-Type", "application/x-www-form-urlencoded");
  http::allow_proxy(request);
  SKIFF_CO_TRY(const std::string body, co_await ask_provider(&client_, std::move(request)));
  co_return from_xml(body);
}

Task<Result<Role::Temporary>> Role::from_container(std::string url) {
  std::string token = environment_("AWS_CONTAINER_AUTHORIZATION_TOKEN");
  if (!environment_(kContainerTokenFile).empty()) {
    SKIFF_CO_TRY(token, co_await read_token(kContainerTokenFile));
  }
  if (!fits_header(token)) co_return bad_request("the authorization token has invalid characters");
  http::ClientRequest request{.url = url};
  if (!token.empty()) request.headers.add("Authorization", std::move(token));
  if (url.starts_with("https://")) http::allow_proxy(request);  // else it is on this host
  SKIFF_CO_TRY(const std::string body, co_await ask_provider(&client_, std::move(request)));
  co_return from_json(body);
}

// Returns the header of an IMDSv2 session, or none to use IMDSv1. The response with the session's
// token has a hop limit, and so may never reach a container.
Task<Result<http::Headers>> Role::instance_session(std::string endpoint) {
  http::ClientRequest request{.method = http::Method::put,
                              .url = endpoint + "/latest/api/token",
                              .timeout = kInstanceTimeout};
  request.headers.add("X-aws-ec2-metadata-token-ttl-seconds", "300");
  const Result<std::string> token = co_await ask_provider(&client_, std::move(request));
  http::Headers headers;
  if (token && fits_header(trim(*token))) {
    headers.add("X-aws-ec2-metadata-token", std::string(trim(*token)));
  } else if (is_enabled(environment_, "AWS_EC2_METADATA_V1_DISABLED")) {
    co_return no_credentials(token ? "the metadata's token is invalid" : token.error().message);
  }
  co_return headers;
}

// These requests never use a proxy, which would return the credentials of its own machine.
Task<Result<Role::Temporary>> Role::from_instance() {
  const std::string endpoint = instance_endpoint(environment_);
  http::ClientRequest request{.url = endpoint + "/latest/meta-data/iam/security-credentials/",
                              .timeout = kInstanceTimeout};
  SKIFF_CO_TRY(request.headers, co_await instance_session(endpoint));
  const Result<std::string> roles = co_await ask_provider(&client_, request);
  // Without a session, this is probably not an instance, and retries would only delay the error.
  if (!roles && (request.headers.empty() || roles.error().code != Code::unavailable)) {
    co_return no_credentials(roles.error().message);
  }
  constexpr std::string_view kWhat = "the instance's credentials for S3";
  if (!roles) co_return annotate(roles.error(), kWhat);
  const std::string role(trim(roles->substr(0, roles->find('\n'))));
  if (role.empty()) co_return no_credentials("the instance has no role");
  request.url += http::percent_encode(role, "+=,@");
  SKIFF_CO_TRY(const std::string body, annotate(co_await ask_provider(&client_, request), kWhat));
  co_return annotate(from_json(body), kWhat);
}

}  // namespace skiff::s3
