// API discovery: the legacy documents and aggregated discovery (KEP-3352). Each is built on
// request, and kept until the catalog or an aggregated API server's resources change.
#pragma once

#include <map>
#include <optional>
#include <string>
#include <vector>

#include "aggregator/remote_discovery.hpp"
#include "skiff/controlplane/registry/catalog.hpp"
#include "skiff/lib/http/message.hpp"

namespace skiff::apiserver {

class Discovery {
 public:
  struct Version {
    std::string name;
    int priority = 0;
    std::vector<const api::Resource*> resources;  // valid until the catalog's generation changes
    api::Value remote;  // an aggregated server's APIVersionDiscovery; null if local
  };
  struct Group {
    std::string name;
    int priority = 0;
    std::vector<Version> versions;  // the preferred one first
  };

  Discovery(registry::Catalog& catalog, Aggregator& aggregator, RemoteDiscovery& remote)
      : catalog_(catalog), aggregator_(aggregator), remote_(remote) {}

  // /api, /apis, /apis/GROUP, /api/v1, /apis/GROUP/VERSION; empty for other paths.
  std::optional<http::Response> make_response(const http::Request& request);

 private:
  struct Document {
    http::Buffer json;
    std::string etag;
  };
  // A path, and the version of aggregated discovery or "".
  using Key = std::pair<std::string, std::string>;

  void refresh();
  const Document* find_or_build(std::string_view path, const std::string& version);

  registry::Catalog& catalog_;
  Aggregator& aggregator_;
  RemoteDiscovery& remote_;
  std::uint64_t generation_ = 0;  // of the inputs of the members below
  std::vector<Group> groups_;
  std::map<Key, Document> documents_;
};

}  // namespace skiff::apiserver
