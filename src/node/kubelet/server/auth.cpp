#include "server/auth.hpp"

#include "images/image_api.hpp"
#include "server/streams.hpp"
#include "skiff/api/client/resource.hpp"
#include "skiff/api/editors/authentication.hpp"
#include "skiff/api/editors/authorization.hpp"
#include "skiff/api/helpers/views.hpp"
#include "skiff/lib/base/text.hpp"
#include "skiff/lib/pki/certificate.hpp"

namespace skiff::kubelet {
namespace {

using api::authenticationv1::TokenReview;
using api::authorizationv1::SubjectAccessReview;

constexpr std::size_t kMaxDecisions = 1024;
// Each review may hold a connection to the API server, and any client can cause one.
constexpr std::size_t kMaxPendingReviews = 256;
// Upstream's default webhook cache TTLs.
constexpr Duration kAuthorizedTtl = 2min, kUnauthorizedTtl = 30s;

// A stream runs commands even if it is opened with GET, so its verb is "create".
std::string verb_of(const http::Request& request) {
  if (is_stream_path(request.path)) return "create";
  switch (request.method) {
    case http::Method::post:
      return "create";
    case http::Method::put:
      return "update";
    case http::Method::patch:
      return "patch";
    case http::Method::delete_:
      return "delete";
    default:
      return "get";
  }
}

bool is_path_under(std::string_view path, std::string_view prefix) {
  return path.starts_with(prefix) && (path.size() == prefix.size() || path[prefix.size()] == '/');
}

// On an agent, `skiff image` and the health check of an upgrade use the node's certificate.
bool is_for_own_machine(std::string_view path) {
  return is_image_path(path) || is_path_under(path, "/test-pods");
}

// The name in it is not enough, because a machine that was replaced still has a certificate with
// that name.
bool is_own_certificate(const http::ClientCertificate& certificate, const Options& options) {
  const auto node_certificate = pki::Certificate::from_pem(options.client_identity.certificate_pem);
  return node_certificate && node_certificate->der() == certificate.der;
}

std::string decision_key(const std::string& credential, const http::Request& request) {
  return pki::sha256_hex(credential) + verb_of(request) + join(subresources_for(request.path), ",");
}

}  // namespace

std::vector<std::string> subresources_for(std::string_view path) {
  constexpr std::pair<std::string_view, std::string_view> kDedicatedSubresources[] = {
      {"/stats", "stats"},           {"/metrics", "metrics"}, {"/logs", "log"},
      {"/checkpoint", "checkpoint"}, {"/flagz", "configz"},   {"/statusz", "statusz"}};
  for (const auto& [prefix, name] : kDedicatedSubresources) {
    if (is_path_under(path, prefix)) return {std::string(name)};
  }
  constexpr std::pair<std::string_view, std::string_view> kFineGrainedSubresources[] = {
      {"/pods", "pods"},
      {"/runningpods", "pods"},
      {"/healthz", "healthz"},
      {"/configz", "configz"}};
  for (const auto& [prefix, name] : kFineGrainedSubresources) {
    if (is_path_under(path, prefix)) return {std::string(name), "proxy"};
  }
  return {"proxy"};
}

KubeletAuth::KubeletAuth(Env env, client::Client& client, const Options& options)
    : env_(env),
      client_(client),
      options_(options),
      pending_reviews_(kMaxPendingReviews, Shares::WhenLargest::refuse) {}

http::Authentication KubeletAuth::authenticate(const http::Request& header) const {
  using enum http::Authentication;
  const std::string token = http::bearer_token(header);
  if (token.empty()) return failed;
  const auto known = decisions_.find(decision_key(token, header));
  if (known == decisions_.end() || known->second.until <= env_.clock->now()) return unknown;
  return known->second.allowed ? succeeded : failed;
}

Task<Result<void>> KubeletAuth::check(const http::Request* request) {
  if (request->connection->in_process) co_return Result<void>();  // the API server
  const auto& certificate = request->connection->client_certificate;
  if (certificate) {
    const auto& groups = certificate->organizations;
    const auto& names = options_.api_clients;
    // Knowing a layer's digests implies that the registry granted access to it.
    const bool layer = !options_.upstream_cluster && request->method == http::Method::get &&
                       is_layer_path(request->path);
    if ((layer && contains(groups, "system:nodes")) || contains(groups, "system:masters") ||
        contains(names, certificate->common_name) ||
        (is_for_own_machine(request->path) && is_own_certificate(*certificate, options_))) {
      co_return Result<void>();
    }
  }
  const std::string token = http::bearer_token(*request);
  if (!certificate && token.empty()) co_return Error{Code::unauthorized, "Unauthorized"};
  // No role grants access to the image API, which upstream lacks.
  if (is_image_path(request->path)) co_return Error{Code::forbidden, "Forbidden"};
  std::string key = decision_key(certificate ? certificate->der : token, *request);
  const auto known = decisions_.find(key);
  if (known != decisions_.end() && known->second.until > env_.clock->now()) {
    co_return known->second.allowed;
  }
  const bool allowed_before = known != decisions_.end() && known->second.allowed;
  Task<Result<void>> reviewing = review(request);
  if (!certificate && !allowed_before) {
    reviewing = review_within_share(std::move(reviewing), request->connection->peer_address);
  }
  const Result<void> allowed = co_await std::move(reviewing);
  cache_decision(std::move(key), allowed);
  co_return allowed;
}

Task<Result<void>> KubeletAuth::review_within_share(Task<Result<void>> reviewing,
                                                    std::string client) {
  Shares::Lease lease = pending_reviews_.acquire(client);
  std::optional<Result<void>> allowed;
  if (lease) allowed = co_await race_for(std::move(reviewing), lease.revoked());
  if (allowed) co_return *allowed;
  co_return Error{Code::too_many_requests,
                  "failed to verify the token: too many reviews are pending; try again later"};
}

Task<Result<void>> KubeletAuth::review(const http::Request* request) {
  SKIFF_CO_TRY(const UserInfo user, co_await identify(request));
  const std::string verb = verb_of(*request);
  const std::vector<std::string> names = subresources_for(request->path);
  for (const std::string& name : names) {
    SKIFF_CO_TRY(const bool allowed, co_await is_allowed(user, verb, name));
    if (allowed) co_return Result<void>();
  }
  co_return Error{Code::forbidden, "Forbidden (user=" + user.name + ", verb=" + verb +
                                       ", resource=nodes, subresource(s)=[" + names.front() + "])"};
}

Task<Result<KubeletAuth::UserInfo>> KubeletAuth::identify(const http::Request* request) {
  const auto& certificate = request->connection->client_certificate;
  UserInfo out;
  if (certificate) {
    out.name = certificate->common_name;
    out.groups = certificate->organizations;
    out.groups.emplace_back("system:authenticated");
    co_return out;
  }
  api::Document<TokenReview> token_review;
  token_review.edit().spec().set_token(http::bearer_token(*request));
  SKIFF_CO_TRY(const auto response,
               co_await client::Resource<TokenReview>(client_).create(std::move(token_review)));
  const auto status = response->status();
  if (!status.authenticated()) co_return Error{Code::unauthorized, "Unauthorized"};
  out.name = status.user().username();
  out.uid = status.user().uid();
  out.extra = status.user().extra().json();
  out.groups = api::to_vector(status.user().groups());
  co_return out;
}

Task<Result<bool>> KubeletAuth::is_allowed(UserInfo user, std::string verb,
                                           std::string subresource) {
  api::Document<SubjectAccessReview> access_review;
  const auto spec = access_review.edit().spec().set_user(user.name).set_groups(user.groups);
  if (!user.uid.empty()) spec.set_uid(user.uid);
  if (user.extra.is_object()) spec.set_extra(api::MapView<api::ListView<std::string>>(user.extra));
  spec.resource_attributes()
      .set_verb(verb)
      .set_version("v1")
      .set_resource("nodes")
      .set_subresource(subresource)
      .set_name(options_.node_name);
  SKIFF_CO_TRY(const auto response, co_await client::Resource<SubjectAccessReview>(client_).create(
                                        std::move(access_review)));
  co_return response->status().allowed();
}

void KubeletAuth::cache_decision(std::string key, const Result<void>& allowed) {
  // An unreachable API server does not mean that the client is unauthorized.
  const Code code = allowed ? Code::unauthorized : allowed.error().code;
  if (code != Code::unauthorized && code != Code::forbidden) return;
  const TimePoint now = env_.clock->now();
  if (decisions_.size() >= kMaxDecisions) {
    // Invalid tokens must not displace valid ones.
    std::erase_if(decisions_, [now](const auto& entry) {
      return !entry.second.allowed || entry.second.until + kAuthorizedTtl <= now;
    });
  }
  if (decisions_.size() >= kMaxDecisions) decisions_.clear();
  decisions_.insert_or_assign(
      std::move(key), CachedDecision{allowed, now + (allowed ? kAuthorizedTtl : kUnauthorizedTtl)});
}

}  // namespace skiff::kubelet
