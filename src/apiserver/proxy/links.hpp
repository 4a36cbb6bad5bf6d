// Rewrites links in pages served through a proxy subresource, where the backend's root appears
// below /api. No I/O.
#pragma once

#include <string>
#include <string_view>

namespace skiff::apiserver {

struct ProxyPlace {
  std::string prefix;   // "/api/v1/namespaces/default/pods/web/proxy": what stands for the root
  std::string backend;  // "10.42.0.7:80"
  std::string host;     // as the visitor calls this server
};

// A link that leads to the backend, as it is seen from outside; any other as it is.
std::string visible_url(std::string_view url, const ProxyPlace& place);

// The page with every link in its tags made visible.
std::string visible_page(std::string_view html, const ProxyPlace& place);

}  // namespace skiff::apiserver
