// GET /skiff/v1/history: the retained changes of objects.
#pragma once

#include "authz/authorizer.hpp"
#include "filters/history_access.hpp"
#include "request_context.hpp"
#include "skiff/base/mutex.hpp"

namespace skiff::apiserver {

// Returns null unless `request` is for /skiff/v1/history.
std::unique_ptr<const HistoryRequest> parse_history_request(registry::Catalog& catalog,
                                                            const http::Request& request);

class HistoryHandler {
 public:
  HistoryHandler(const Env& env, registry::Registry& registry, Authorizer& authorizer,
                 HistoryAccess& history_access)
      : registry_(registry),
        authorizer_(authorizer),
        history_access_(history_access),
        reading_(env.executor) {}

  // Requires c->history.
  Task<Result<http::Response>> serve(Context* c);

 private:
  Task<void> drop_forbidden_changes(Context* c, std::vector<registry::Change>* changes);

  registry::Registry& registry_;
  Authorizer& authorizer_;
  HistoryAccess& history_access_;
  // Requests take turns, because each may read a large share of the available memory from the log.
  Mutex reading_;
};

}  // namespace skiff::apiserver
