// The calls with which the page changes objects, and reads and reverts their history.
#pragma once

#include "skiff/api/client/http_client.hpp"

namespace skiff::dashboard {

// Returns nullopt if no such call has this name. `client` must outlive the task.
std::optional<Task<Result<api::Value>>> change_call(Env env, client::HttpClient* client,
                                                    std::string_view name, api::Value arguments);

}  // namespace skiff::dashboard
