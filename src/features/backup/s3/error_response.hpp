// Converts S3 error responses to Errors.
#pragma once

#include <string>

#include "skiff/lib/http/client.hpp"

namespace skiff::s3 {

// Returns true if the failure is transient.
bool is_transient(const Result<http::ClientResponse>& response);

// The error of a response that is not 2xx, in one line with what to do about it. `what` names the
// object or the bucket; the server's message is truncated and stripped of control characters.
Error error_from_response(int status, const std::string& body, const std::string& what);

}  // namespace skiff::s3
