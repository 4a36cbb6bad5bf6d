// Per-node scheduling results for a pod, for `skiff why` and the dashboard.
#pragma once

#include <string>

#include "skiff/api/client/http_client.hpp"
#include "skiff/controlplane/scheduler/scheduler.hpp"

namespace skiff::diagnostics {

// Lists the scheduler's inputs through `client`, which needs permission to do so. Works with any
// cluster. Fails with not_found for an unknown pod.
Task<Result<scheduler::Explanation>> explain_pod(Env env, client::HttpClient* client,
                                                 scheduler::Options options,
                                                 api::NamespacedName pod);

// "default/web is on node-1; if recreated now, it would be scheduled on node-2"
std::string summary_of(const scheduler::Explanation& explanation, const api::NamespacedName& pod);

// The summary and each node's result, as `skiff why -o json` prints them.
api::Value to_document(const scheduler::Explanation& explanation, const api::NamespacedName& pod);

}  // namespace skiff::diagnostics
