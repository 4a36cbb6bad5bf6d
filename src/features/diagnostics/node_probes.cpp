#include "node_probes.hpp"

#include "skiff/api/codec.hpp"
#include "skiff/lib/base/text.hpp"

namespace skiff::diagnostics {

Task<Result<api::Value>> call_test_pods(client::HttpClient* client, std::optional<std::string> node,
                                        http::Method method, std::string suffix,
                                        Duration probe_timeout, std::string body) {
  // The time that a node has for a request, in addition to the timeout of the probes.
  constexpr Duration kNodeTimeoutMargin = 10s;
  http::ClientRequest request;
  request.method = method;
  if (node) request.url = client::path_of(client::resources::kNodes.at("", *node)) + "/proxy";
  request.url += "/test-pods" + suffix;
  request.timeout = kNodeTimeoutMargin + 2 * probe_timeout;  // from the pod, then from the host
  request.body = std::move(body);
  SKIFF_CO_TRY(const auto response, co_await client->request(std::move(request)));
  if (response.status == 200) co_return api::parse_json(response.body);
  Error error = client::error_from_response(response.status, response.body);
  // The API server sends a Status, and the node plain text.
  if (response.headers.get("Content-Type").starts_with("text/plain")) {
    error.message = trim(response.body.substr(0, 1000));
  }
  co_return error;
}

Task<Result<std::vector<agent::ProbeResult>>> probe_from(client::HttpClient* client,
                                                         std::optional<std::string> node,
                                                         std::string source,
                                                         agent::ProbeRequest request) {
  SKIFF_CO_TRY(const api::Value list,
               co_await call_test_pods(client, node, http::Method::post, "/" + source,
                                       request.timeout, api::record_json(request)));
  co_return agent::parse_probe_results(list, request.probes.size());
}

}  // namespace skiff::diagnostics
