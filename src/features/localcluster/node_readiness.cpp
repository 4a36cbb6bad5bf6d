#include "node_readiness.hpp"

#include "skiff/api/helpers/conditions.hpp"
#include "skiff/program/cmdutil/local_cluster.hpp"

namespace skiff::localcluster {

Task<bool> node_responds(client::HttpClient* client, std::int64_t number) {
  const client::Ref ref = client::resources::kNodes.at("", cmdutil::node_name(number));
  const auto node = co_await client->get(ref);
  if (!node || !api::is_ready((*node)->root())) co_return false;
  http::ClientRequest request;
  request.url = client::path_of(ref) + "/proxy/healthz";
  request.timeout = 5s;
  const auto response = co_await client->request(std::move(request));
  co_return response && response->status == 200;
}

}  // namespace skiff::localcluster
