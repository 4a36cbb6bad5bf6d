// OpenAPI v2 (one document) and v3 (one per group-version, KEP-2896), generated from the catalog on
// request. Only v3 is cached, compressed, because each kubectl without a cache of its own reads it.
#pragma once

#include <map>
#include <optional>
#include <string>

#include "aggregator/remote_discovery.hpp"
#include "skiff/controlplane/registry/catalog.hpp"
#include "skiff/lib/http/message.hpp"

namespace skiff::apiserver {

class OpenApi {
 public:
  OpenApi(registry::Catalog& catalog, Aggregator& aggregator, RemoteDiscovery& remote,
          std::string server_version)
      : catalog_(catalog),
        aggregator_(aggregator),
        remote_(remote),
        version_(std::move(server_version)) {}

  // /openapi/v2, /openapi/v3 and /openapi/v3/...; empty for other paths. `others`: the v2 documents
  // of other API servers, to be part of this one's.
  std::optional<http::Response> make_response(const http::Request& request,
                                              std::vector<api::Value> others = {});

 private:
  const std::string& digest();  // changes whenever any document does
  http::Response index();
  Result<http::Buffer> compressed_document(const std::string& path,
                                           const std::vector<api::ResourcePtr>& resources);
  std::optional<http::Response> group_document(const http::Request& request);
  std::optional<http::Response> converted_document(std::string_view path);
  http::Response merged_document(const http::Request& request, std::vector<api::Value> others);

  std::vector<api::ResourcePtr> resources_below(std::string_view path);

  registry::Catalog& catalog_;
  Aggregator& aggregator_;
  RemoteDiscovery& remote_;
  std::string version_;
  std::string digest_;
  std::uint64_t generation_ = 0;                    // of the digest's inputs
  std::map<std::string, http::Buffer> compressed_;  // v3 documents of `digest_`, by path
};

}  // namespace skiff::apiserver
