// Non-resource URLs: health, version, metrics, discovery, OpenAPI, OpenID.
#pragma once

#include "handlers/discovery.hpp"
#include "handlers/health.hpp"
#include "openapi/openapi.hpp"
#include "request/context.hpp"
#include "request/metrics.hpp"

namespace skiff::apiserver {

// Returns the document served at /version.
std::string version_json(const Options& options);

// `tokens` may be null. `version` is the result of version_json().
class NonResourceHandler {
 public:
  NonResourceHandler(Env env, registry::Catalog& catalog, HealthHandler& health,
                     Discovery& discovery, RemoteDiscovery& remote_discovery, OpenApi& openapi,
                     RequestMetrics& request_metrics, const ServiceAccountTokens* tokens,
                     std::string version)
      : env_(env),
        catalog_(catalog),
        health_(health),
        discovery_(discovery),
        remote_discovery_(remote_discovery),
        openapi_(openapi),
        request_metrics_(request_metrics),
        tokens_(tokens),
        version_(std::move(version)) {}

  Task<Result<http::Response>> serve(Context* c);

 private:
  Task<Result<http::Response>> read(Context* c);
  // `documents`: OpenAPI v2 of aggregated API servers.
  Result<http::Response> respond(Context& c, std::vector<api::Value> documents);
  http::Response version(const Context& c) const;

  Env env_;
  registry::Catalog& catalog_;
  HealthHandler& health_;
  Discovery& discovery_;
  RemoteDiscovery& remote_discovery_;
  OpenApi& openapi_;
  RequestMetrics& request_metrics_;
  const ServiceAccountTokens* tokens_;
  std::string version_;
};

}  // namespace skiff::apiserver
