#include "handlers/non_resource.hpp"

#include "common/status.hpp"
#include "serializer/negotiation.hpp"
#include "serializer/response_encoder.hpp"
#include "skiff/api/editors/server.hpp"
#include "skiff/api/record.hpp"
#include "skiff/controlplane/registry/tenant.hpp"
#include "skiff/lib/base/accounts.hpp"
#include "skiff/lib/base/architecture.hpp"
#include "skiff/lib/base/offload.hpp"
#include "skiff/lib/base/text.hpp"

namespace skiff::apiserver {
namespace {

using api::Value;

Value root_paths(registry::Catalog& catalog) {
  std::set<std::string> paths{"/.well-known/openid-configuration",
                              "/api",
                              "/api/v1",
                              "/apis",
                              "/apis/",
                              "/flagz",
                              "/healthz",
                              "/livez",
                              "/metrics",
                              "/openapi/v2",
                              "/openapi/v3",
                              "/openid/v1/jwks",
                              "/readyz",
                              "/statusz",
                              "/version"};
  for (const api::ResourcePtr& served : catalog.all()) {
    const api::Resource& r = *served;
    if (r.group.empty()) continue;
    const std::string group = "/apis/" + std::string(r.group);
    paths.insert(group);
    paths.insert(group + "/" + std::string(r.version));
  }
  return Value::object({{"paths", api::encode_record(paths)}});
}

std::string openid_configuration(const ServiceAccountTokens& tokens) {
  Value doc = Value::object({{"issuer", tokens.issuer()}});
  doc.set("jwks_uri", tokens.issuer() + "/openid/v1/jwks");
  doc.set("response_types_supported", Value::array({"id_token"}));
  doc.set("subject_types_supported", Value::array({"public"}));
  doc.set("id_token_signing_alg_values_supported", api::encode_record(tokens.algorithms()));
  return api::to_json(doc);
}

// Returns "readyz" for /readyz and /readyz/CHECK, and so on; "" for other paths.
std::string_view health_endpoint(std::string_view path) {
  for (const std::string_view endpoint : {"healthz", "livez", "readyz"}) {
    if (path.substr(1).starts_with(endpoint) &&
        (path.size() == endpoint.size() + 1 || path[endpoint.size() + 1] == '/')) {
      return endpoint;
    }
  }
  return "";
}

http::Response metrics_response(std::string text) {
  return http::Response::make(200, "text/plain; version=0.0.4; charset=utf-8", {std::move(text)});
}

}  // namespace

std::string version_json(const Options& options) {
  std::string_view numbers = trim(options.git_version, "v");
  const std::string_view major = next_token(numbers, '.');
  const std::string_view minor = next_token(numbers, '.');
  Value doc;
  const auto info = api::edit<api::serverversion::Info>(doc);
  info.set_major(major).set_minor(minor);
  constexpr api::Releases kReportsEmulation = api::Releases::since(33);
  if (kReportsEmulation.in_effect()) {
    info.set_emulation_major(major).set_emulation_minor(minor);
    info.set_min_compatibility_major(major).set_min_compatibility_minor(
        fmt::to_string(parse_integer<int>(minor).value_or(1) - 1));
  }
  info.set_git_version(options.git_version).set_git_commit("").set_git_tree_state("clean");
  // Builds are reproducible, so they have no date. Clients parse the field, as a date.
  info.set_build_date("1970-01-01T00:00:00Z");
  info.set_go_version("");
#ifdef __clang__
  info.set_compiler("clang");
#else
  info.set_compiler("gcc");
#endif
  info.set_platform(fmt::format("linux/{}", kArchitecture));
  return api::to_json(doc);
}

http::Response NonResourceHandler::version(const Context& c) const {
  const auto form = negotiate(c.request);
  const Form wanted = form ? *form : Form{};
  return http::Response::make(200, wanted.content_type(), encode_as(wanted, {version_}));
}

Task<Result<http::Response>> NonResourceHandler::serve(Context* c) {
  Result<http::Response> response = co_await read(c);
  // A path that does not exist is not found by any method.
  if (response && c->request.method != http::Method::get && c->request.method != http::Method::head)
    co_return method_not_allowed();
  co_return response;
}

Task<Result<http::Response>> NonResourceHandler::read(Context* c) {
  if (const std::string_view endpoint = health_endpoint(c->info.path); !endpoint.empty()) {
    co_return co_await health_.serve(c, endpoint);
  }
  if (c->info.path == "/metrics/slis") co_return metrics_response(co_await health_.slis());
  std::vector<Value> documents;
  if (c->info.path.starts_with("/apis") || c->info.path.starts_with("/openapi")) {
    co_await remote_discovery_.refresh();
    if (c->info.path == "/openapi/v2") documents = co_await remote_discovery_.openapi_v2();
  }
  if (!c->info.path.starts_with("/openapi/v")) co_return respond(*c, std::move(documents));
  // OpenAPI documents are built on request, which takes long with many CRDs.
  http::Response response;
  std::function<Result<void>()> build = [&]() -> Result<void> {
    SKIFF_TRY(response, respond(*c, std::move(documents)));
    return {};
  };
  c->exchange->cancel_on_disconnect();
  if (c->info.path == "/openapi/v2") co_await catalog_.page_in_definitions();
  SKIFF_CO_CHECK(co_await run_offloading(registry::tenant_of(c->user->name), std::move(build)));
  co_return response;
}

Result<http::Response> NonResourceHandler::respond(Context& c, std::vector<Value> documents) {
  const std::string_view path = c.info.path;
  if (path == "/version" || path == "/version/") return version(c);
  if (path == "/") return json_text_response(api::to_json(root_paths(catalog_), 2));
  if (path == "/metrics") {
    request_metrics_.forget_deleted_resources();
    return metrics_response(env_.metrics->render() + render_accounts());
  }
  if (tokens_ && path == "/.well-known/openid-configuration") {
    return json_text_response(openid_configuration(*tokens_));
  }
  if (tokens_ && path == "/openid/v1/jwks") return json_text_response(tokens_->key_set_json());
  if (auto found = discovery_.make_response(c.request)) return std::move(*found);
  if (auto found = openapi_.make_response(c.request, std::move(documents)))
    return std::move(*found);
  return not_found_path();
}

}  // namespace skiff::apiserver
