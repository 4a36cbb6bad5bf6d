// The built-in admission plugins that need only the local store, as one ordered list. Those that
// need the authorizer or the network run behind registry::Admission.
#pragma once

#include "core.hpp"

namespace skiff::registry::admission {

// Runs the mutating phase of the enabled plugins on an object in its stored form; not for
// subresources. `old` is null on create. May be repeated on its own result.
Result<void> mutate(Call& call, Value& doc, const Value* old);
// Runs their validating phase on the final document of any write.
Result<void> validate(Call& call, const AdmissionRequest& request);

}  // namespace skiff::registry::admission
