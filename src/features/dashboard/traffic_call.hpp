// What the dashboard's Traffic view cannot read from the objects themselves.
#pragma once

#include "skiff/api/client/http_client.hpp"

namespace skiff::dashboard {

// Returns "problems" by RESOURCE/NAMESPACE/NAME, what is "untested", and the "links" that
// NetworkPolicies allow, for namespace `ns` ("" for all) at `revision` (0 for the latest).
Task<Result<api::Value>> check_traffic_view(Env env, client::HttpClient* client, std::string ns,
                                            std::int64_t revision);

}  // namespace skiff::dashboard
