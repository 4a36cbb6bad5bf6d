// Selects the requests whose bodies the API server streams without a size limit.
#pragma once

#include "skiff/lib/http/message.hpp"

namespace skiff::apiserver {

// Returns true for requests to pods/proxy, services/proxy and nodes/proxy. ApiServer::handle()
// expects a BodyReader for them.
bool streams_request_body(const http::Request& header);

}  // namespace skiff::apiserver
