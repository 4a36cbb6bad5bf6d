// The ingress-nginx annotations that the built-in proxy implements, parsed into plain values. API
// warnings, Events, the Node authorizer and the proxy all use this one parser. Pure.
// Source: kubernetes.github.io/ingress-nginx/user-guide/nginx-configuration/annotations
#pragma once

#include <cstddef>
#include <cstdint>
#include <functional>
#include <map>
#include <optional>
#include <set>
#include <string>
#include <string_view>
#include <vector>

#include "skiff/features/ingress/api_types.hpp"
#include "skiff/lib/base/task.hpp"

namespace skiff::ingress::nginx {

inline constexpr std::string_view kPrefix = "nginx.ingress.kubernetes.io/";

// Text that may contain nginx variables, such as "https://$host$request_uri"; see expand().
using Template = std::string;
using Cidrs = std::vector<std::string>;  // always with a prefix length

struct BasicAuth {
  std::string secret;
  bool key_per_user = false;  // otherwise, the key "auth" holds an htpasswd file
  std::string realm;
};

struct ExternalAuth {
  bool tls = false;
  std::string host;  // a lower-case name or an IP address; "": the host of the Ingress rule
  std::uint16_t port = 0;
  Template target;  // path and query
  std::string method;
  Template sign_in;  // "": pass the 401 on
  std::string sign_in_parameter;
  Template request_redirect;
  std::vector<std::string> response_headers;  // copied into the request to the backend
  bool always_set_cookie = false;
};

struct ClientAuth {
  enum class Mode : std::uint8_t { required, optional, optional_no_ca };
  std::string secret;
  Mode mode = Mode::required;
  int depth = 1;                // intermediate CAs
  std::string subject_pattern;  // RE2, for a part of the subject's distinguished name
  Template error_page;
  bool pass_certificate = false;
};

// For each client address; 0: unlimited.
struct RateLimits {
  std::uint32_t per_second = 0, per_minute = 0, concurrent = 0;
  std::uint32_t burst_multiplier = 5;
  Cidrs exempt;
};

struct Cors {
  std::vector<std::string> origins;  // in lower case: "*", or "https://*.example.com:8443"
  std::string methods, headers, expose_headers;
  bool credentials = true;
  std::uint32_t max_age = 0;  // seconds
};

struct Affinity {
  std::string cookie, path, domain, same_site;
  std::uint32_t max_age = 0;  // seconds; 0: a session cookie
  bool secure = false;        // also without TLS
};

struct Canary {
  std::string header, header_value, header_pattern, cookie;
  std::uint32_t weight = 0, total = 100;
  bool sticky = true;  // an affinity cookie keeps its client on the canary
};

struct Redirect {
  Template url;
  int status = 0;
};

struct Backend {
  bool tls = false, http2 = false;
  std::string secret;  // ca.crt to verify with; tls.crt and tls.key to present
  bool verify = false;
  std::string server_name;
  std::string host;  // Host header; "": the client's
  std::string forwarded_prefix;
  std::uint32_t connect_timeout = 0, read_timeout = 0, send_timeout = 0;  // seconds; 0: not set
};

struct Annotations {
  // The class is "nginx" or an annotation has kPrefix. Otherwise, all settings are off.
  bool in_use = false;

  Cidrs allowed_sources, denied_sources;
  std::optional<BasicAuth> basic_auth;
  std::optional<ExternalAuth> external_auth;
  bool satisfy_any = false;  // one of the three checks above suffices
  std::optional<ClientAuth> client_auth;
  RateLimits rate_limits;
  std::uint64_t max_body_bytes = 0;  // 0: unlimited

  bool ssl_redirect = false;  // if the host has a certificate
  bool force_ssl_redirect = false, www_redirect = false;
  std::optional<Redirect> redirect;
  Template app_root;
  bool use_regex = false;
  Template rewrite_target;

  std::optional<Cors> cors;
  std::optional<Affinity> affinity;
  std::optional<Canary> canary;  // if set, all else is off: a canary inherits its settings
  Backend backend;

  std::set<std::string> implemented;  // the keys that were read
  // The reason for each key whose value is invalid. If there is any, the Ingress must not be
  // served.
  std::map<std::string, std::string> invalid;

  bool restricts_access() const;
  // Whether the Ingress makes `path` a regular expression.
  bool is_regex(std::string_view path) const;
  std::set<std::string> secrets() const;  // names, all in the Ingress's namespace
};

// Reads only the namespace, the annotations and the class.
Annotations parse_annotations(networkingv1::Ingress ingress);
// Like parse_annotations(), and also checks them against the hosts and paths of the rules.
Annotations parse_and_check_annotations(networkingv1::Ingress ingress);
// The part of `ingress` that parse_annotations() reads.
Document<networkingv1::Ingress> annotation_source(networkingv1::Ingress ingress);

// Whether RE2 accepts the path or annotation within a size limit, and it has no Unicode class.
bool is_valid_pattern(std::string_view pattern);

// Replaces each $NAME, ${NAME} and $DIGIT by `value_of(NAME)`. A parsed Template contains only
// host, http_host, best_http_host, scheme, request_uri, escaped_request_uri, uri, args, is_args,
// request_method, remote_addr, server_port and digits.
std::string expand(std::string_view text,
                   const std::function<std::string(std::string_view name)>& value_of);

// Whether `pattern` has no groups, classes, escapes or operators, so checking it compiles nothing.
bool is_plain_path(std::string_view pattern);
// The cost (api/regex.hpp) of compiling `pattern`. That of a plain path is its length.
std::size_t pattern_cost(std::string_view pattern);
// The same by check_regex_offloading(). Later checks find the verdict cached.
Task<std::size_t> pattern_cost_offloading(std::string pattern);

}  // namespace skiff::ingress::nginx
