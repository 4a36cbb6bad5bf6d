// The page of `skiff open`: a web server on this machine alone, which shows a cluster to one user.
// It carries what the page asks to the cluster's API, with that user's own credentials and rights.
//
// A browser also runs pages of pods and of the rest of the world. What keeps them out:
//   - the page's origin has nothing else on it: paths that lead to pods, services or nodes'
//     own web servers ("proxy") are refused;
//   - every question carries a token in a header, which only the page has; there are no cookies;
//   - Host must be a name of this machine, and Origin the page's own.
// The token is handed out once, for the key in the link.
#pragma once

#include <cstdint>
#include <functional>
#include <memory>
#include <string>

#include "skiff/client/http_client.hpp"
#include "skiff/http/server.hpp"

namespace skiff::dashboard {

struct PageOptions {
  std::string address = "127.0.0.1";  // a loopback address: the page speaks plain HTTP
  std::uint16_t port = 0;             // 0: any free one
  // The cluster, as the user. Outlives the page.
  client::HttpClient* cluster = nullptr;
  // Answers what the API cannot: POST /page/NAME with a document. not_found for unknown names.
  std::function<Task<Result<api::Value>>(std::string name, api::Value question)> answer;
};

// Whether this program was built with the page in it.
bool has_page() noexcept;

// Belongs to the loop.
class Page final : private http::Handler {
 public:
  Page(Env env, PageOptions options);
  ~Page() override;  // after stop(), or if listen() failed

  // bad_request when the address is reached from other machines.
  Result<void> listen();
  // Good for one session, begun within kLinkLife. Earlier links that nobody used stay good.
  std::string new_link();
  Task<void> stop();

  static constexpr Duration kLinkLife = 10min;

 private:
  struct Impl;
  Task<void> handle(http::Request request, http::Exchange& exchange) override;
  std::unique_ptr<Impl> impl_;
};

}  // namespace skiff::dashboard
