// API discovery: the legacy documents and aggregated discovery (KEP-3352). Rebuilt when the catalog
// or an aggregated API server's resources change.
#pragma once

#include <map>
#include <optional>
#include <string>

#include "aggregator/remote_discovery.hpp"
#include "skiff/controlplane/registry/catalog.hpp"
#include "skiff/lib/http/message.hpp"

namespace skiff::apiserver {

class Discovery {
 public:
  Discovery(registry::Catalog& catalog, Aggregator& aggregator, RemoteDiscovery& remote)
      : catalog_(catalog), aggregator_(aggregator), remote_(remote) {}

  // /api, /apis, /apis/GROUP, /api/v1, /apis/GROUP/VERSION; empty for other paths.
  std::optional<http::Response> make_response(const http::Request& request);

 private:
  struct Document {
    http::Buffer json;
    std::string etag;
  };
  void refresh();

  registry::Catalog& catalog_;
  Aggregator& aggregator_;
  RemoteDiscovery& remote_;
  std::uint64_t generation_ = 0;                             // of the documents' inputs
  std::map<std::string, Document, std::less<>> documents_;   // by path
  std::map<std::string, Document, std::less<>> aggregated_;  // "/api v2", "/apis v2", ...
};

}  // namespace skiff::apiserver
