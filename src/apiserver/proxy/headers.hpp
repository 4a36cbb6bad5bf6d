// Filters the request and response headers proxied to pods and aggregated API servers.
#pragma once

#include "skiff/http/client.hpp"

namespace skiff::apiserver {

// All that is the next server's business: not what is about one connection (RFC 9110 section
// 7.6.1), nor credentials, nor anybody's word on who is asking. A wish to upgrade stays.
http::Headers passed_on(const http::Request& request);

// The answer's status and headers, to be sent to a client that may take its time.
http::Response passed_back(const http::ResponseStream& answer);

}  // namespace skiff::apiserver
