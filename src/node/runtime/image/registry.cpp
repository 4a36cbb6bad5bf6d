#include "image/registry.hpp"

#include <fmt/ranges.h>

#include <algorithm>
#include <cerrno>
#include <set>

#include "image/digest.hpp"
#include "skiff/api/value.hpp"
#include "skiff/lib/base/text.hpp"
#include "skiff/lib/http/error_reasons.hpp"
#include "skiff/lib/http/proxy.hpp"
#include "skiff/lib/http/redirect.hpp"
#include "skiff/node/runtime/runtime.hpp"

namespace skiff::runtime {
namespace {

using PlainHttp = http::RedirectRules::PlainHttp;

constexpr int kMaxAttempts = 5;  // of a request; without a pause, as in containerd
constexpr Duration kResponseTimeout = 60s;
constexpr std::string_view kManifestTypes =
    "application/vnd.docker.distribution.manifest.v2+json, "
    "application/vnd.docker.distribution.manifest.list.v2+json, "
    "application/vnd.oci.image.manifest.v1+json, application/vnd.oci.image.index.v1+json, */*";
constexpr std::string_view kBlobTypes = "*/*";

std::string basic_authorization(const RegistryAuth& auth) {
  return "Basic " + base64_encode(auth.username + ":" + auth.password);
}

// A blob, and a manifest that is requested by its digest, are verified. Nothing verifies a tag.
PlainHttp plain_http_for(std::string_view path) {
  const bool is_verified =
      path.starts_with("blobs/") || !sha256_digest_hex(path.substr(path.find('/') + 1)).empty();
  return is_verified ? PlainHttp::follow : PlainHttp::refuse;
}

// The message of a registry's error document.
std::string server_message(std::string_view body) {
  const auto doc = api::parse_json(body);
  if (!doc) return "";
  const auto& first = (*doc)["errors"][std::size_t{0}];
  const auto& code = first["code"].as_string();
  const auto& text = first["message"].as_string();
  return code.empty() ? text : fmt::format("{}: {}", lower(code), text);
}

// A registry may offer several schemes, in any order.
std::optional<Challenge> best_challenge(const http::Headers& headers) {
  std::optional<Challenge> best;
  for (const std::string_view header : headers.all("WWW-Authenticate")) {
    std::optional<Challenge> offered = parse_challenge(header);
    if (offered && offered->scheme == "bearer") return offered;
    if (offered && (!best || offered->scheme == "basic")) best = std::move(offered);
  }
  return best;
}

// A forged token can only fail, so plain HTTP is safe where no credentials go.
Task<Result<http::ClientResponse>> request_token(http::Client* http, http::ClientRequest request) {
  request.timeout = kResponseTimeout;
  request.max_body = 1U << 20U;
  http::allow_proxy(request);
  return http::request_with_redirects(http, std::move(request), {.plain_http = PlainHttp::follow});
}

using TokenScopes = std::set<std::string>;

// The GET of the registry token protocol.
http::ClientRequest basic_token_request(const Challenge& challenge, const TokenScopes& scopes,
                                        const std::optional<RegistryAuth>& auth) {
  http::Query query;
  for (const std::string& scope : scopes) query.add("scope", scope);
  const std::string service(challenge.get("service"));
  if (!service.empty()) query.add("service", service);
  http::ClientRequest request;
  request.url = challenge.get("realm");
  request.url += (request.url.find('?') == std::string::npos ? '?' : '&') + query.to_string();
  if (auth) request.headers.add("Authorization", basic_authorization(*auth));
  return request;
}

// The POST of OAuth 2 (RFC 6749 sections 4.3 and 6).
http::ClientRequest oauth_token_request(const Challenge& challenge, const TokenScopes& scopes,
                                        const RegistryAuth& auth) {
  http::Query form;
  form.add("client_id", "skiff");
  form.add("scope", fmt::to_string(fmt::join(scopes, " ")));
  form.add("service", std::string(challenge.get("service")));
  if (auth.identity_token.empty()) {
    form.add("grant_type", "password");
    form.add("username", auth.username);
    form.add("password", auth.password);
  } else {
    form.add("grant_type", "refresh_token");
    form.add("refresh_token", auth.identity_token);
  }
  http::ClientRequest request;
  request.method = http::Method::post;
  request.url = challenge.get("realm");
  request.headers.add("Content-Type", "application/x-www-form-urlencoded; charset=utf-8");
  request.body = form.to_string();
  return request;
}

// How token services that know only the GET answer the POST.
bool refuses_oauth(const Result<http::ClientResponse>& response) {
  if (!response) return response.error().reason == http::kRedirectRefused;
  const int status = response->status;
  return status == 400 || status == 401 || status == 404 || status == 405 || status == 501 ||
         http::is_redirect(status);
}

}  // namespace

std::string registry_host(const std::string& registry) {
  return registry == "docker.io" ? "registry-1.docker.io" : registry;
}

std::string_view Challenge::get(std::string_view name) const {
  for (const auto& [key, value] : parameters) {
    if (key == name) return value;
  }
  return "";
}

std::optional<Challenge> parse_challenge(std::string_view header) {
  const auto space = header.find(' ');
  Challenge c;
  c.scheme = lower(header.substr(0, space));
  if (c.scheme.empty()) return std::nullopt;
  std::size_t i = space == std::string_view::npos ? header.size() : space + 1;
  const auto skip = [&](std::string_view set) {
    while (i < header.size() && set.find(header[i]) != std::string_view::npos) ++i;
  };
  while (skip(" ,\t"), i < header.size()) {
    const auto equals = header.find('=', i);
    if (equals == std::string_view::npos) break;
    const std::string name = lower(header.substr(i, equals - i));
    i = equals + 1;
    std::string value;
    if (i < header.size() && header[i] == '"') {
      for (++i; i < header.size() && header[i] != '"'; ++i) {
        if (header[i] == '\\' && i + 1 < header.size()) ++i;
        value += header[i];
      }
      ++i;
    } else {
      while (i < header.size() && header[i] != ',') value += header[i++];
    }
    c.parameters.emplace_back(name, std::move(value));
  }
  return c;
}

bool is_loopback_registry(std::string_view registry) {
  std::string_view host = registry;
  if (host.starts_with('[')) {
    host = host.substr(1, host.find(']') - 1);
  } else {
    host = host.substr(0, host.find(':'));
  }
  if (host == "localhost" || host.ends_with(".localhost") || host == "::1") return true;
  return host.starts_with("127.") && std::all_of(host.begin(), host.end(), [](char c) {
           return c == '.' || (c >= '0' && c <= '9');
         });
}

Error request_error(Error error, std::string_view method, std::string_view url) {
  std::string reason = error.message;
  if (error.reason == http::kProxyConnectFailed) {
    reason = "proxyconnect: " + error.message;
  } else if (error.reason == ErrorReason::from_errno(ECONNREFUSED)) {
    reason = "dial tcp: connect: connection refused";
  } else if (error.reason == http::kNoSuchHost) {
    const auto parsed = http::Url::parse(url);
    const std::string host = parsed ? parsed->host : std::string(url);
    reason = fmt::format("dial tcp: lookup {}: no such host", host);
  }
  if (error.code == Code::unauthorized) error.reason = kRegistryCertificate;
  error.message = fmt::format("failed to do request: {} \"{}\": {}", method, url, reason);
  // The query of a redirect to a storage service holds a signature, and this error becomes an
  // Event.
  if (const std::size_t start = url.find('?'); start != std::string_view::npos) {
    const std::string_view query = url.substr(start);
    for (std::size_t at = 0; (at = error.message.find(query, at)) != std::string::npos;) {
      error.message.erase(at, query.size());
    }
  }
  return error;
}

Repository::Repository(http::Client& http, ImageReference ref, std::vector<RegistryAuth> auths,
                       RegistrySettings settings, std::size_t document_bytes)
    : http_(http),
      ref_(std::move(ref)),
      auths_(std::move(auths)),
      settings_(std::move(settings)),
      document_bytes_(document_bytes) {}

const RegistryAuth* Repository::used_auth() const {
  if (authorization_.empty() || auths_.empty()) return nullptr;
  return &auths_[std::min(auth_index_, auths_.size() - 1)];
}

ImageAccess Repository::access() const {
  const RegistryAuth* used = used_auth();
  if (used == nullptr || used->owner.empty()) return {};
  return ImageAccess::only(used->identities());
}

bool Repository::is_anonymous() const {
  return used_auth() == nullptr && settings_.cert_file.empty();
}

std::string Repository::credential_hash() const {
  const RegistryAuth used = used_auth() != nullptr ? *used_auth() : RegistryAuth();
  return sha256_hex(sha256_hex(used.username) + sha256_hex(used.password) +
                    sha256_hex(used.identity_token) + settings_.cert_file);
}

std::string Repository::source() const {
  return settings_.mirrored.empty() ? ref_.name() : ref_.name() + " for " + settings_.mirrored;
}

bool Repository::assume_next_credential() {
  auth_index_ = assumed_++;
  authorization_ = auth_index_ < auths_.size() ? basic_authorization(auths_[auth_index_]) : "";
  return auth_index_ <= auths_.size();
}

Task<Result<Repository::Response>> Repository::send(http::Method method, std::string url,
                                                    http::Headers headers) {
  http::ClientRequest request;
  request.method = method;
  request.url = url;
  request.headers = std::move(headers);
  request.timeout = kResponseTimeout;
  http::allow_proxy(request);
  auto stream = co_await http_.stream(request);
  // After a mirror's failure, the next endpoint is tried instead.
  for (int attempt = 1; attempt < kMaxAttempts && settings_.mirrored.empty(); ++attempt) {
    if (stream || stream.error().reason != http::kConnectionClosed) break;
    stream = co_await http_.stream(request);
  }
  if (!stream) {
    co_return request_error(stream.error(), method == http::Method::head ? "Head" : "Get", url);
  }
  Response response{std::move(*stream), std::move(url)};
  co_return std::move(response);
}

// Loopback registries may use plain HTTP. Others need an endpoint that says so. As in containerd,
// such an endpoint may still turn out to use TLS if it has settings for that.
Task<Result<void>> Repository::choose_scheme() {
  constexpr std::string_view kPlain = "http://";
  std::string base = settings_.endpoint;
  bool may_use_tls =
      settings_.skip_tls_verify || !settings_.ca_file.empty() || !settings_.cert_file.empty();
  if (base.empty()) {
    may_use_tls = true;
    base = (is_loopback_registry(ref_.registry) ? "http://" : "https://") +
           registry_host(ref_.registry);
  }
  if (base.starts_with(kPlain) && may_use_tls) {
    SKIFF_CO_TRY(const http::Url url, http::Url::parse(base));
    http::Headers none;
    const auto response =
        co_await send(http::Method::get, "http://" + url.authority() + "/v2/", std::move(none));
    // A TLS server answers a plain request with 400, if at all. Without a port, it has another.
    const ErrorReason reason = response ? ErrorReason() : response.error().reason;
    const bool is_tls = response ? response->stream->status() == 400
                                 : reason == http::kConnectionClosed ||
                                       (reason == ErrorReason::from_errno(ECONNREFUSED) &&
                                        url.port == 80 && settings_.endpoint.empty());
    if (!response && !is_tls) co_return response.error();
    if (is_tls) base.replace(0, kPlain.size(), "https://");
  }
  base_ = std::move(base);
  co_return Result<void>{};
}

Task<Result<Repository::Response>> Repository::request(http::Method method, std::string path,
                                                       std::string accept, std::uint64_t offset) {
  if (base_.empty()) {
    SKIFF_CO_CHECK(co_await choose_scheme());
  }
  // An endpoint such as https://HOST/v2/PROJECT is the root of the API already.
  const bool is_root = base_.find("/v2/", base_.find("//") + 2) != std::string::npos;
  std::string url = fmt::format("{}{}/{}/{}", base_, is_root ? "" : "/v2", ref_.repository, path);
  // A mirror of several registries tells them apart by this parameter, as with containerd.
  if (!settings_.mirrored.empty()) url += "?ns=" + http::percent_encode(settings_.mirrored);
  for (bool renewed = false;;) {
    http::Headers headers;
    headers.add("Accept", accept);
    if (offset != 0) headers.add("Range", fmt::format("bytes={}-", offset));
    const std::string sent = authorization_;
    if (!sent.empty()) headers.add("Authorization", sent);
    const std::size_t sent_index = auth_index_;
    const bool was_accepted = !sent.empty() && sent == accepted_;
    SKIFF_CO_TRY(auto response,
                 co_await follow(method, url, std::move(headers), plain_http_for(path)));
    // A challenge names where credentials are sent, so only the registry's own is answered here.
    if (response.stream->status() != 401 || !http::same_origin(response.url, base_)) {
      if (sent == authorization_) accepted_ = sent;
      co_return std::move(response);
    }
    // A repeated challenge means that the credentials were rejected, so try the next ones. If they
    // were accepted before, the token has only expired, which concurrent requests all find out.
    const bool expired = was_accepted && !std::exchange(renewed, true);
    if (!sent.empty() && !expired) auth_index_ = std::max(auth_index_, sent_index + 1);
    const bool more = sent.empty() || expired || auth_index_ < auths_.size();
    const auto challenge = best_challenge(response.stream->headers());
    if (!more || !challenge) {
      co_return co_await response_error(std::move(response), path);
    }
    auto authorized = co_await authorize(*challenge);
    // The token service can reject credentials too.
    while (!authorized && authorized.error().code == Code::unauthorized &&
           auth_index_ + 1 < auths_.size()) {
      ++auth_index_;
      authorized = co_await authorize(*challenge);
    }
    if (!authorized) co_return authorized.error();
  }
}

Task<Result<Repository::Response>> Repository::send_authorized(http::Method method, std::string url,
                                                               http::Headers headers) {
  const bool is_registry = http::same_origin(url, base_);
  if (is_registry && !authorization_.empty()) headers.set("Authorization", authorization_);
  auto response = co_await send(method, url, headers);
  if (is_registry || !response || response->stream->status() != 401) co_return std::move(response);
  const auto challenge = best_challenge(response->stream->headers());
  if (!challenge || challenge->scheme != "bearer") co_return std::move(response);
  const std::optional<RegistryAuth> anonymous;
  SKIFF_CO_TRY(auto token, co_await fetch_token(*challenge, anonymous));
  headers.set("Authorization", "Bearer " + token);
  co_return co_await send(method, url, std::move(headers));
}

Task<Result<Repository::Response>> Repository::follow(http::Method method, std::string url,
                                                      http::Headers headers, PlainHttp plain_http) {
  http::ClientRequest request{
      .method = method, .url = std::move(url), .headers = std::move(headers)};
  for (http::RedirectChain chain({.plain_http = plain_http});;) {
    SKIFF_CO_TRY(Response response, co_await send_authorized(method, request.url, request.headers));
    SKIFF_CO_TRY(const bool redirected,
                 chain.follow(response.stream->status(), response.stream->headers(), request));
    if (!redirected) co_return response;
  }
}

Task<Result<void>> Repository::authorize(Challenge challenge) {
  std::optional<RegistryAuth> auth;
  if (auth_index_ < auths_.size()) auth = auths_[auth_index_];
  if (challenge.scheme == "basic") {
    if (!auth) {
      co_return Error{Code::unauthorized,
                      "pull access denied, repository does not exist or may require "
                      "authorization: no basic auth credentials"};
    }
    authorization_ = basic_authorization(*auth);
    co_return Result<void>{};
  }
  if (challenge.scheme != "bearer") {
    co_return Error{
        Code::unauthorized,
        fmt::format("the registry requires unsupported {} authentication", challenge.scheme)};
  }
  SKIFF_CO_TRY(auto token, co_await fetch_token(std::move(challenge), std::move(auth)));
  authorization_ = "Bearer " + token;
  co_return Result<void>{};
}

Task<Result<std::string>> Repository::fetch_token(Challenge challenge,
                                                  std::optional<RegistryAuth> auth) {
  const std::string realm(challenge.get("realm"));
  const auto url = http::Url::parse(realm);
  if (!url) co_return annotate(url.error(), "failed to authorize");
  if (auth && !url->tls && base_.starts_with("https://")) {
    if (const Result<void> allowed = http::allow_plain_http(*url); !allowed) {
      co_return Error{Code::unauthorized, "failed to authorize: " + allowed.error().message};
    }
  }
  TokenScopes scopes;
  for (const std::string_view scope : split_nonempty(challenge.get("scope"), " ")) {
    scopes.emplace(scope);
  }
  if (!ref_.repository.empty()) scopes.insert(fmt::format("repository:{}:pull", ref_.repository));
  const bool has_secret = auth && !(auth->password.empty() && auth->identity_token.empty());
  if (!has_secret) auth.reset();
  bool is_post = has_secret;
  http::ClientRequest request = basic_token_request(challenge, scopes, auth);
  if (is_post) request = oauth_token_request(challenge, scopes, *auth);
  auto response = co_await request_token(&http_, std::move(request));
  if (is_post && refuses_oauth(response) && !auth->password.empty()) {
    is_post = false;
    response = co_await request_token(&http_, basic_token_request(challenge, scopes, auth));
  }
  if (!response) {
    co_return annotate(request_error(response.error(), is_post ? "Post" : "Get", realm),
                       "failed to authorize");
  }
  if (response->status / 100 != 2) {
    co_return Error{
        response->status == 401 || response->status == 403 ? Code::unauthorized : Code::unavailable,
        fmt::format("failed to authorize: failed to fetch {} token: unexpected status from {} "
                    "request to {}: {} {}",
                    auth ? "oauth" : "anonymous", is_post ? "POST" : "GET", realm, response->status,
                    http::reason_of(response->status))};
  }
  const auto doc = api::parse_json(response->body);
  std::string token = doc ? (*doc)["access_token"].as_string() : "";
  if (doc && token.empty()) token = (*doc)["token"].as_string();
  if (token.empty()) {
    co_return Error{Code::unavailable, "failed to authorize: the token server sent no token"};
  }
  co_return token;
}

Task<Error> Repository::response_error(Response response, std::string what) {
  const int status = response.stream->status();
  std::string reported;
  auto body = co_await response.stream->read_all(64U << 10U);
  if (body) reported = server_message(*body);
  if (status == 401 || status == 403) {
    co_return Error{
        Code::unauthorized,
        fmt::format("pull access denied, repository does not exist or may require "
                    "authorization: {}",
                    reported.empty() ? fmt::format("{} {}", status, http::reason_of(status))
                                     : "server message: " + reported)};
  }
  if (status == 404)
    co_return Error{Code::not_found, fmt::format("{}: not found", ref_.to_string())};
  co_return Error{status == 429 ? Code::too_many_requests : Code::unavailable,
                  fmt::format("unexpected status code [{}] {} {}{}", what, status,
                              http::reason_of(status), reported.empty() ? "" : ": " + reported)};
}

Task<Result<Repository::Response>> Repository::request_document(http::Method method,
                                                                std::string path,
                                                                std::string accept) {
  for (int attempt = 1, previous = 0;; ++attempt) {
    SKIFF_CO_TRY(auto response, co_await request(method, path, accept, 0));
    const int status = response.stream->status();
    // After a mirror's server error, the next endpoint is tried instead.
    const bool server_error = status == 500 || status == 503 || status == 504;
    const bool transient = status == 408 || status == 429 ||
                           (server_error && status != previous && settings_.mirrored.empty());
    if (!transient || attempt == kMaxAttempts) co_return std::move(response);
    previous = status;
  }
}

Task<Result<Repository::Manifest>> Repository::resolve(std::string tag_or_digest) {
  SKIFF_CO_TRY(auto response,
               co_await request_document(http::Method::head, "manifests/" + tag_or_digest,
                                         std::string(kManifestTypes)));
  const int status = response.stream->status();
  if (status == 405 || status == 501) co_return co_await manifest(tag_or_digest);
  if (status == 403) {
    // Only the response to a GET has the registry's explanation.
    const auto explained = co_await manifest(tag_or_digest);
    if (!explained && explained.error().code == Code::unauthorized) co_return explained.error();
  }
  if (status / 100 != 2) {
    co_return co_await response_error(std::move(response), "manifests " + tag_or_digest);
  }
  const std::string digest(response.stream->headers().get("Docker-Content-Digest"));
  (void)co_await response.stream->read();  // the end, which frees the connection for reuse
  if (!sha256_digest_hex(tag_or_digest).empty()) co_return Manifest{std::nullopt, tag_or_digest};
  if (!sha256_digest_hex(digest).empty()) co_return Manifest{std::nullopt, digest};
  if (digest.empty() || digest.starts_with("sha384:") || digest.starts_with("sha512:")) {
    co_return co_await manifest(tag_or_digest);
  }
  co_return invalid("the registry's Docker-Content-Digest header is not a valid digest");
}

Task<Result<Repository::Manifest>> Repository::manifest(std::string tag_or_digest) {
  auto response = co_await request_document(http::Method::get, "manifests/" + tag_or_digest,
                                            std::string(kManifestTypes));
  if (!response) co_return response.error();
  if (response->stream->status() != 200) {
    co_return co_await response_error(std::move(*response), "manifests " + tag_or_digest);
  }
  auto body = co_await response->stream->read_all(document_bytes_);
  if (!body) co_return annotate(body.error(), "failed to read the manifest");
  Manifest m{std::move(*body), ""};
  m.digest = "sha256:" + sha256_hex(*m.document);
  if (!sha256_digest_hex(tag_or_digest).empty() && m.digest != tag_or_digest) {
    co_return Error{Code::invalid, fmt::format("the registry sent a manifest with the digest {} "
                                               "for {}",
                                               m.digest, tag_or_digest)};
  }
  co_return std::move(m);
}

Task<Result<std::string>> Repository::document(std::string digest) {
  SKIFF_CO_TRY(auto response, co_await request_document(http::Method::get, "blobs/" + digest,
                                                        std::string(kBlobTypes)));
  if (response.stream->status() != 200) {
    co_return co_await response_error(std::move(response), "blobs " + digest);
  }
  auto body = co_await response.stream->read_all(document_bytes_);
  if (!body) co_return annotate(body.error(), "failed to read " + digest);
  if ("sha256:" + sha256_hex(*body) != digest) {
    co_return Error{Code::invalid,
                    fmt::format("the content received for {} does not match that digest", digest)};
  }
  co_return std::move(*body);
}

Task<Result<std::unique_ptr<http::ResponseStream>>> Repository::blob(std::string digest,
                                                                     std::uint64_t offset) {
  SKIFF_CO_TRY(auto response, co_await request(http::Method::get, "blobs/" + digest,
                                               std::string(kBlobTypes), offset));
  const int status = response.stream->status();
  // 416: the download may already be complete, which the digest check verifies.
  if (status != 200 && status != 206 && status != 416) {
    co_return co_await response_error(std::move(response), "blobs " + digest);
  }
  co_return std::move(response.stream);
}

Task<Result<std::unique_ptr<http::ResponseStream>>> Repository::blob_at(http::Client* http,
                                                                        std::string url,
                                                                        std::uint64_t offset) {
  Repository anonymous(*http, ImageReference(), {}, RegistrySettings(), 0);
  http::Headers headers;
  if (offset != 0) headers.add("Range", fmt::format("bytes={}-", offset));
  SKIFF_CO_TRY(auto response, co_await anonymous.follow(http::Method::get, std::move(url),
                                                        std::move(headers), PlainHttp::follow));
  const int status = response.stream->status();
  if (status == 200 || status == 206 || status == 416) co_return std::move(response.stream);
  // Without the body, which could show a pod's author a response from the node's network.
  co_return Error{status >= 500 ? Code::unavailable : Code::not_found,
                  fmt::format("unexpected status code {} {}", status, http::reason_of(status))};
}

}  // namespace skiff::runtime
