// The HTTP client for admission and conversion webhooks, addressed by URL or Service. A Service is
// resolved to a ready endpoint, so that it is reachable wherever this server runs.
#pragma once

#include <map>
#include <memory>
#include <string>
#include <tuple>

#include "admission/webhook_credentials.hpp"
#include "admission/webhook_failures.hpp"
#include "skiff/api/views/admissionregistration.hpp"
#include "skiff/controlplane/registry/registry.hpp"
#include "skiff/lib/http/client.hpp"

namespace skiff::apiserver {

class WebhookClient {
 public:
  WebhookClient(Env env, registry::Registry& registry, bool isolated)
      : env_(env), registry_(registry), isolated_(isolated) {}

  bool isolated() const noexcept { return isolated_; }  // see Options::isolated

  // Sends `review` and returns the parsed response. `config` is a
  // clientConfig (url or service, caBundle). Errors have upstream's form: `failed to call webhook:
  // Post "URL": CAUSE`. `credentials` may be null.
  Task<Result<api::Value>> call(api::Value config, api::Value review, Duration timeout,
                                WebhookCredentials* credentials = nullptr);
  // call() records its outcome here. Callers record the responses that they find invalid.
  WebhookFailures& failures() noexcept { return failures_; }

 private:
  // The address to connect to, and the name expected in the certificate.
  struct Address {
    std::string origin;    // as configured: "https://name.namespace.svc:443"
    std::string endpoint;  // the origin to connect to
    std::string target;    // path and query
    std::string server_name;
  };
  Result<Address> address_of(api::admissionregistrationv1::WebhookClientConfig config,
                             Duration timeout) const;
  Task<Result<api::Value>> post(api::Value config, api::Value review, Duration timeout,
                                WebhookCredentials* credentials);
  std::shared_ptr<http::Client> client_for(const std::string& ca_bundle,
                                           const std::string& server_name,
                                           const http::TlsIdentity& identity);

  Env env_;
  registry::Registry& registry_;
  bool isolated_;
  WebhookFailures failures_{*env_.clock};
  // One client per CA, server name and client certificate, to reuse connections. There are few.
  std::map<std::tuple<std::string, std::string, std::string>, std::shared_ptr<http::Client>>
      clients_;
};

// Returns the webhook's first review version that skiff supports: "v1" or "v1beta1".
std::string review_version(const api::Value& versions);

}  // namespace skiff::apiserver
