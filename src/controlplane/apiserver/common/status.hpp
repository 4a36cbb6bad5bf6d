// Errors as Kubernetes Status documents (API conventions, "Response Status Kind").
#pragma once

#include <string>

#include "skiff/controlplane/apiserver/apiserver.hpp"
#include "skiff/lib/base/result.hpp"

namespace skiff::apiserver {

// {"kind":"Status","status":"Failure",...}
std::string status_json(const Error& error);

Error not_found_path();      // `the server could not find the requested resource`
Error method_not_allowed();  // `the server does not allow this method on the requested resource`

}  // namespace skiff::apiserver
