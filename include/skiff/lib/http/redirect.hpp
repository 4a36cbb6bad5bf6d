// Redirects, for all clients that follow them; http::Client itself never does. The rules are those
// of Go's http.Client, except where RedirectRules says otherwise.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>

#include "skiff/lib/http/client.hpp"

namespace skiff::http {

inline constexpr ErrorReason kTooManyRedirects{"TooManyRedirects"};
inline constexpr ErrorReason kRedirectRefused{"RedirectRefused"};

struct RedirectRules {
  // A redirect from HTTPS to HTTP lets anyone on the network forge the response. Hosts that
  // allow_plain_http() accepts are exempt from the refusal.
  enum class PlainHttp : std::uint8_t { refuse, follow };
  // Credentials go to the first host and its subdomains. With `same_service`, they go neither to
  // another port nor, unless allow_plain_http() accepts the host, from HTTPS to HTTP.
  enum class Credentials : std::uint8_t { same_service, any_port };

  PlainHttp plain_http = PlainHttp::refuse;
  Credentials credentials = Credentials::same_service;
};

// The redirects of one request: at most nine.
class RedirectChain {
 public:
  explicit RedirectChain(RedirectRules rules = {}) : rules_(rules) {}

  // If the response to `request` is a redirect, changes `request` to the next one and returns true.
  // Methods other than GET and HEAD follow only 307 and 308, which keep the body. A failure leaves
  // `request` unchanged, and its message has no query, which could hold a signature.
  Result<bool> follow(int status, const Headers& response, ClientRequest& request);
  // False from the first redirect on that the request's credentials were not allowed to follow.
  bool keeps_credentials() const noexcept { return keeps_credentials_; }

 private:
  RedirectRules rules_;
  int requests_ = 1;
  bool keeps_credentials_ = true;
  std::string credentials_url_;  // where the Authorization header belongs
};

// Sends the request and follows its redirects; its timeout applies to each. A body counts as a
// credential, so a redirect that it may not follow fails with kRedirectRefused.
Task<Result<ClientResponse>> request_with_redirects(Client* client, ClientRequest request,
                                                    RedirectRules rules = {});

bool is_redirect(int status) noexcept;

// Succeeds if SKIFF_PLAIN_HTTP_HOSTS, which has the syntax of NO_PROXY, lists the host of `url`.
// Otherwise fails with unavailable, and a message that names the variable.
Result<void> allow_plain_http(const Url& url);

// Removes USER:PASSWORD@ from an absolute URL. Returns the Authorization header for it, or "".
Result<std::string> take_user_info(std::string& url);

// Whether scheme, host and port are equal (RFC 6454). False if either URL is invalid.
bool same_origin(std::string_view a, std::string_view b);

}  // namespace skiff::http
