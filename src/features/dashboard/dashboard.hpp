// The dashboard of `skiff open`: a single-user web server on loopback. It proxies the dashboard's
// requests to the cluster's API with that user's credentials and permissions.
//
// The browser also runs untrusted pages, from pods and elsewhere. Protections against them:
//   - The dashboard's origin serves nothing else: the "proxy" subresources of pods, services and
//     nodes are rejected.
//   - Every request carries a token in a header, which only the dashboard has. There are no
//     cookies.
//   - Host must name this machine, and Origin must be the dashboard's.
// The token is issued once, in exchange for the key in the link.
#pragma once

#include <cstdint>
#include <functional>
#include <string>

#include "sessions.hpp"
#include "skiff/api/client/http_client.hpp"
#include "skiff/lib/http/server.hpp"

namespace skiff::dashboard {

struct DashboardOptions {
  std::string address = "127.0.0.1";  // without TLS: loopback, or 0.0.0.0 in the container image
  std::uint16_t port = 0;             // 0: any free port
  // An API client with the user's credentials. Must outlive the dashboard.
  client::HttpClient* cluster = nullptr;
  // Handles POST /page/NAME with a JSON body, for queries that the API does not offer. Returns
  // not_found for unknown names.
  std::function<Task<Result<api::Value>>(std::string name, api::Value request)> handle_call;
};

// Returns true if this binary was built with the dashboard's assets.
bool has_dashboard() noexcept;

// The dashboard server. Use only on the event loop. Destroy after stop(), or if listen() failed.
class Dashboard final : private http::Handler {
 public:
  Dashboard(Env env, DashboardOptions options);

  // Fails with bad_request if the address is reachable from other machines.
  Result<void> listen();
  // Returns a single-use login link, valid for kLinkTtl. Earlier unused links remain valid.
  // With `owner_only`, it works only on a connection that cmdutil::is_own_connection() accepts.
  std::string new_link(bool owner_only = false);
  Task<void> stop() { return server_.stop(0s); }

  static constexpr Duration kLinkTtl = 10min;

 private:
  Task<void> handle(http::Request request, http::Exchange& exchange) override;
  Task<Result<api::Value>> handle_page_call(http::Request request);

  Env env_;
  DashboardOptions options_;
  Sessions sessions_{env_, kLinkTtl};
  http::Server server_;
};

}  // namespace skiff::dashboard
