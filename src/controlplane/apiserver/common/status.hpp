// Errors as Kubernetes Status documents (API conventions, "Response Status Kind").
#pragma once

#include <string>

#include "skiff/controlplane/apiserver/apiserver.hpp"
#include "skiff/lib/base/result.hpp"

namespace skiff::apiserver {

// {"kind":"Status","status":"Failure",...}
std::string status_json(const Error& error);

// Returns `error` with an HTTP status and a StatusReason that need not belong to one Code, as those
// of a webhook's denial. `reason` may be empty. In-process clients see the nearest Code.
Error with_status(Error error, int status, std::string_view reason);

// The reason of not_found_path().
inline constexpr ErrorReason kUnknownPath{"UnknownPath"};

Error request_timed_out();   // the request's deadline has passed
Error not_found_path();      // `the server could not find the requested resource`
Error method_not_allowed();  // `the server does not allow this method on the requested resource`

}  // namespace skiff::apiserver
