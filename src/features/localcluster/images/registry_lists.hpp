// The lists of a local cluster's registry, in pages if the request has the parameters n or last.
// `directory` is that of registry.hpp. Both functions block.
#pragma once

#include <string>

#include "skiff/lib/base/result.hpp"
#include "skiff/lib/http/message.hpp"

namespace skiff::localcluster {

// GET /v2/REPOSITORY/tags/list. Fails with not_found if the repository has no tag.
Result<http::Response> list_tags(const std::string& directory, const std::string& repository,
                                 const http::Request& request);
// GET /v2/_catalog
Result<http::Response> list_repositories(const std::string& directory,
                                         const http::Request& request);

}  // namespace skiff::localcluster
