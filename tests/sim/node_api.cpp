// A simulated server's registry and API server. Requests bypass only TLS and HTTP framing.
#include "node.hpp"
#include "node_process.hpp"
#include "unit/controlplane/apiserver/cluster.hpp"

namespace skiff::sim {

struct Node::Api {
  std::unique_ptr<apiserver::ServiceAccountTokens> tokens;
  std::unique_ptr<registry::Registry> registry;
  std::unique_ptr<apiserver::ApiServer> server;  // null until the registry has started
};

Task<void> Node::start_api(ProcessPtr p) {
  // A joining server waits for the cluster's state. One that restarts needs no quorum.
  while (p->store->revision() <= 1 && p->store->leader_role() != store::LeaderRole::leader) {
    co_await clock.sleep_for(100ms);
  }
  p->api = std::make_shared<Api>();
  Api& api = *p->api;
  api.tokens = std::make_unique<apiserver::ServiceAccountTokens>(
      p->env, apiserver::TokenOptions{pki::PrivateKey::generate(p->random)});
  registry::Options options;
  options.tokens = api.tokens.get();
  api.registry = std::make_unique<registry::Registry>(p->env, *p->store, options);
  const Result<void> started = co_await api.registry->start(p->tasks);
  if (p->stopping) co_return;
  if (!started) co_return world_.violation("no-start", started.error().message);
  apiserver::Options api_options;
  api_options.static_tokens.push_back({"admin", {"admin", "", {"system:masters"}, {}}});
  api.server = std::make_unique<apiserver::ApiServer>(p->env, *api.registry, api.tokens.get(),
                                                      std::move(api_options));
  api.server->start(p->tasks);
  api.server->set_ready();
}

void Node::request(ApiRequest request, Reply reply) {
  if (store() == nullptr || !process_->api || !process_->api->server) {
    Response starting;
    starting.status = 503;
    return reply(std::move(starting));
  }
  process_->tasks.spawn("request", serve_request(process_, std::move(request), std::move(reply)));
}

Task<void> Node::serve_request(ProcessPtr p, ApiRequest request, Reply reply) {
  test::Call call{request.method, request.target, request.body, {}};
  const bool patch = request.method == "PATCH";
  call.headers.add("Content-Type", patch ? "application/merge-patch+json" : "application/json");
  test::Recorder recorder;
  co_await p->api->server->handle(test::to_request(std::move(call), "admin"), recorder);
  if (!p->liveness->alive) co_return;
  Response response;
  response.status = recorder.status;
  response.body = std::move(recorder.body);
  reply(std::move(response));
}

}  // namespace skiff::sim
