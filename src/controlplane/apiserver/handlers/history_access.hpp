// Decides who may read earlier versions of objects (docs/decisions/0054-access-to-history.md).
//
// The store retains revisions for much longer than upstream does. Without the `history` subresource
// of a resource, a user reads only revisions that were current within the last five minutes. A
// permission in a namespace never covers an earlier namespace of the same name.
#pragma once

#include "authz/authorizer.hpp"
#include "request/context.hpp"

namespace skiff::apiserver {

// For requests that have passed authorization. Pointer arguments outlive the call.
class HistoryAccess {
 public:
  HistoryAccess(const Env& env, registry::Registry& registry, Authorizer& authorizer)
      : clock_(*env.clock), registry_(registry), authorizer_(authorizer) {}

  // Fail with Code::expired, as if `revision` had been compacted, unless the user may read at it or
  // watch from it.
  Task<Result<void>> check_read(const Context* c, store::Revision revision,
                                const registry::ListOptions* options);
  Task<Result<void>> check_watch(const Context* c, store::Revision revision);

  // See RouteCall::visible_after().
  Task<Result<store::Revision>> visible_after(const Context* c);

 private:
  Task<Result<bool>> allows(const Context* c, store::Revision revision);
  Task<Result<bool>> changed_only_recently(store::Range range, store::Revision after);
  Task<Result<store::Revision>> end_of_predecessors(std::string ns, store::Revision after);

  Clock& clock_;
  registry::Registry& registry_;
  Authorizer& authorizer_;
};

}  // namespace skiff::apiserver
