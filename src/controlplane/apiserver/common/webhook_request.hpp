// URL and redirect handling for all webhooks: admission, conversion, authentication, authorization
// and audit. Paths are built as client-go's rest.Request builds them. Used on the event loop only.
#pragma once

#include <functional>
#include <string>

#include "skiff/api/client/http_client.hpp"

namespace skiff::apiserver {

// Cleans an unescaped path (no empty, "." or ".." segments, no trailing slash) and escapes it.
std::string webhook_path(const std::string& path);

struct WebhookUrl {
  // Drops the query and fragment. A malformed origin is reported when a request is sent.
  static WebhookUrl split(std::string url);

  std::string origin;  // "https://host:port"
  std::string path;    // as returned by webhook_path()
  // The path with its original escapes, if cleaning does not change it; otherwise `path`.
  // Upstream uses this form for webhooks that are configured by a kubeconfig.
  std::string raw_path;
};

// Sends a request, whose `url` holds only the path and query, to the webhook's origin.
using WebhookTransport = std::function<Task<Result<http::ClientResponse>>(http::ClientRequest)>;

// Sends `request`, follows 307 and 308 redirects and obeys Retry-After, all within its timeout.
// Other redirects would drop the body and are returned as they are. Unlike upstream, a redirect to
// another origin is an error: requests carry credentials and Secrets (CVE-2020-8561).
Task<Result<http::ClientResponse>> send_to_webhook(Clock* clock, std::string origin,
                                                   WebhookTransport transport,
                                                   http::ClientRequest request);

// A webhook that is configured by a kubeconfig. Must outlive its requests.
class KubeconfigWebhook {
 public:
  KubeconfigWebhook(Env env, client::ClusterAccess access);

  // Calls send_to_webhook() with the kubeconfig's URL in place of `request.url`.
  Task<Result<http::ClientResponse>> request(http::ClientRequest request);

 private:
  Clock* clock_;
  WebhookUrl url_;
  client::HttpClient client_;
};

}  // namespace skiff::apiserver
