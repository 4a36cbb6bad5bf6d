// The public interface of the API server (upstream: kube-apiserver).
#include "skiff/apiserver/apiserver.hpp"

#include "request_handler.hpp"

namespace skiff::apiserver {

struct ApiServer::State {
  State(Env env, registry::Registry& registry, ServiceAccountTokens* tokens, Options options)
      : service(env, registry, tokens, std::move(options)) {}
  RequestHandler service;
};

ApiServer::ApiServer(Env env, registry::Registry& registry, ServiceAccountTokens* tokens,
                     Options options)
    : state_(std::make_unique<State>(env, registry, tokens, std::move(options))) {}

ApiServer::~ApiServer() = default;

Task<void> ApiServer::handle(http::Request request, http::Exchange& exchange) {
  return state_->service.handle(std::move(request), exchange);
}

http::Authentication ApiServer::authenticate(const http::Request& header) {
  return state_->service.authenticate(header);
}

void ApiServer::start(TaskGroup& group) { state_->service.start(group); }

void ApiServer::mount(std::string prefix, http::Handler* handler) {
  state_->service.mount(std::move(prefix), handler);
}

void ApiServer::set_front_proxy(http::TlsIdentity identity) {
  state_->service.set_front_proxy(std::move(identity));
}

void ApiServer::set_ready(bool ready) noexcept { state_->service.set_ready(ready); }

http::Response ApiServer::format_rejection(const http::Rejection& rejection) {
  Code code = Code::bad_request;
  if (rejection.status == 401) code = Code::unauthorized;
  if (rejection.status == 429) code = Code::too_many_requests;
  if (rejection.status == 413) code = Code::too_large;
  if (rejection.status == 408) code = Code::timeout;
  if (rejection.status >= 500) code = Code::internal;
  http::Response response = status_response({code, rejection.message});
  response.status = rejection.status;
  return response;
}

}  // namespace skiff::apiserver
