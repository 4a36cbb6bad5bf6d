// Requests pod-bound ServiceAccount tokens, for the pod or for plugins acting on its behalf
// (KEP-1205).
#pragma once

#include "common/pod.hpp"
#include "skiff/api/client/client.hpp"
#include "skiff/api/views/authentication.hpp"

namespace skiff::kubelet {

using TokenRequestPtr = Ptr<api::authenticationv1::TokenRequest>;

// Returns a TokenRequest whose status has the token, which is valid while the pod exists and for at
// most `seconds`. An empty `audience` means the API server. `client` must outlive the task.
Task<Result<TokenRequestPtr>> request_token(client::Client* client, PodPtr pod,
                                            std::string audience, std::int64_t seconds);

}  // namespace skiff::kubelet
