// How far the image pulls of waiting pods have got.
#pragma once

#include <map>
#include <string>

#include "skiff/api/client/http_client.hpp"

namespace skiff::diagnostics {

// Asks the nodes of those in the list `pods` that have waited for some seconds. Returns texts such
// as "is pulling its image X: 12.3 of 30.1 MB" by pod UID. That needs nodes/proxy and skiff's own
// runtime; other pods are left out. The pointees outlive the task.
Task<std::map<std::string, std::string>> read_pull_progress(Env env, client::HttpClient* client,
                                                            const api::Value* pods);

}  // namespace skiff::diagnostics
