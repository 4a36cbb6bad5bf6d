// Requests pod-bound ServiceAccount tokens, for the pod or for plugins acting on its behalf
// (KEP-1205).
#pragma once

#include "pod/pod.hpp"
#include "skiff/client/client.hpp"

namespace skiff::kubelet {

// A TokenRequest whose status has the token; it is good for as long as the pod exists, at most for
// `seconds`. `audience` "": the API server. `client` outlives this.
Task<Result<ObjectPtr>> request_token(client::Client* client, ObjectPtr pod, std::string audience,
                                      std::int64_t seconds);

}  // namespace skiff::kubelet
