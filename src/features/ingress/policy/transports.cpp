#include "policy/transports.hpp"

namespace skiff::ingress {
namespace {

http::ClientOptions default_client_options() {
  http::ClientOptions options;
  options.connect_timeout = kConnectTimeout;
  options.idle_timeout = 30s;  // shorter than that of most servers
  options.max_idle_per_host = 256;
  options.user_agent.clear();
  options.tls.insecure_skip_verify = true;  // as in ingress-nginx
  return options;
}

void configure_client(const Policy& policy, http::ClientOptions& options) {
  const nginx::Backend& backend = policy.settings.backend;
  if (backend.connect_timeout != 0) {
    options.connect_timeout = std::chrono::seconds(backend.connect_timeout);
  }
  if (!backend.server_name.empty()) options.tls.server_name = backend.server_name;
  options.tls.insecure_skip_verify = !backend.verify;
  options.tls.ca_pem = policy.credentials.backend_ca_pem;
  options.tls.identity = {policy.credentials.backend_certificate_pem,
                          policy.credentials.backend_key_pem};
}

}  // namespace

Transports::Transports(Env env, TaskGroup& group)
    : env_(env),
      group_(group),
      plain_(std::make_shared<Transport>(env, group, default_client_options())) {}

TransportPtr Transports::get(const Policy* policy, const Endpoint& endpoint, bool tls) {
  if (!tls && (policy == nullptr || policy->settings.backend.connect_timeout == 0)) return plain_;
  const std::string server_name = tls ? endpoint.server_name : "";
  TransportPtr& transport = others_[(policy != nullptr ? policy->id : "") + " " + server_name];
  if (transport) return transport;
  http::ClientOptions options = default_client_options();
  options.max_idle_per_host = 16;
  options.tls.server_name = server_name;
  if (policy != nullptr) configure_client(*policy, options);
  transport = std::make_shared<Transport>(env_, group_, options);
  return transport;
}

TransportPtr Transports::get(const NamedTls& tls) {
  TransportPtr& transport = others_[tls.id];
  if (transport) return transport;
  http::ClientOptions options = default_client_options();
  options.max_idle_per_host = 16;
  options.tls = {.ca_pem = tls.settings.ca_pem,
                 .identity = {tls.settings.certificate_pem, tls.settings.key_pem},
                 .server_name = tls.settings.server_name};
  transport = std::make_shared<Transport>(env_, group_, options);
  return transport;
}

}  // namespace skiff::ingress
