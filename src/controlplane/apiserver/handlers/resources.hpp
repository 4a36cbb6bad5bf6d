// Handlers for non-streaming resource requests.
#pragma once

#include "handlers/history_access.hpp"
#include "request/context.hpp"

namespace skiff::apiserver {

class ResourceHandler {
 public:
  ResourceHandler(Env env, registry::Registry& registry, HistoryAccess& history_access)
      : env_(env), registry_(registry), history_access_(history_access) {}

  Task<Result<http::Response>> read(Context* c);    // get, list
  Task<Result<http::Response>> write(Context* c);   // create, update, patch
  Task<Result<http::Response>> remove(Context* c);  // delete, deletecollection

 private:
  Task<Result<http::Response>> respond(Context* c, registry::Written written) const;

  Env env_;
  registry::Registry& registry_;
  HistoryAccess& history_access_;
};

// The user and the query options of a write. `options_kind` names the options in errors.
Result<registry::WriteContext> write_context(Context& c, std::string_view options_kind);

}  // namespace skiff::apiserver
