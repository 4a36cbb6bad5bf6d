// Rewrites links in pages served through a proxy subresource, where the backend's root appears
// below /api. No I/O.
#pragma once

#include <string>
#include <string_view>

namespace skiff::apiserver {

struct ProxyLocation {
  std::string prefix;   // the backend's root: "/api/v1/namespaces/default/pods/web/proxy"
  std::string backend;  // "10.42.0.7:80"
  std::string host;     // the Host used by the client
  std::string ns = {};  // of the pod or Service
};

// Rewrites a backend link to go through the proxy. Other links are unchanged.
std::string rewrite_url(std::string_view url, const ProxyLocation& location);

// Rewrites all links in the page's tags, or none if that would add more than 4 MiB.
std::string rewrite_html(std::string_view html, const ProxyLocation& location);

}  // namespace skiff::apiserver
