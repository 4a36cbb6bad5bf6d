// How all verbs wait for an object. A wait survives lost connections and restarts of the server.
#pragma once

#include "skiff/features/kubectl/session.hpp"

namespace skiff::kubectl {

// Returns whether the wait is over; an error ends it too. `object` is null while there is none.
using WaitCheck = std::function<Result<bool>(const client::ObjectPtr& object)>;

// Calls `check` with the current state, even after the deadline, and then with each change. Returns
// the state that it accepted. Polls where a watch is not allowed or, as for subresources, not
// possible.
Task<Result<client::ObjectPtr>> wait_until(Session* session, client::Ref ref, TimePoint deadline,
                                           WaitCheck check);

// Waits until the object is gone, or one with another UID has taken its name.
Task<Result<client::ObjectPtr>> wait_for_deletion(Session* session, client::Ref ref,
                                                  std::string uid, TimePoint deadline);

inline constexpr Duration kPollInterval = 500ms;

}  // namespace skiff::kubectl
