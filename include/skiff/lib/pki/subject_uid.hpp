// The UID of the user that a client certificate names ("Authenticating" in the Kubernetes
// documentation). Thread-safe.
#pragma once

#include <string>
#include <string_view>

#include "skiff/lib/base/result.hpp"

namespace skiff::pki {

// Returns the subject's attribute 1.3.6.1.4.1.57683.2, or "" if it has none or `der` is not a
// certificate. Fails with invalid if the attribute is empty, repeated or not text.
Result<std::string> subject_uid(std::string_view der);

}  // namespace skiff::pki
