// skiff-specific endpoints below /skiff/v1: history, snapshots and store status.
#pragma once

#include "authz/authorizer.hpp"
#include "handlers/history.hpp"
#include "request_context.hpp"

namespace skiff::apiserver {

bool is_skiff_api_path(std::string_view path);

// `backups` is null if snapshots are disabled.
class SkiffApiHandler {
 public:
  SkiffApiHandler(Env env, registry::Registry& registry, Authorizer& authorizer,
                  HistoryHandler& history, Backups* backups, std::string version)
      : env_(env),
        registry_(registry),
        authorizer_(authorizer),
        history_(history),
        backups_(backups),
        version_(std::move(version)) {}

  // Always responds, also on errors.
  Task<void> serve(Context* c, http::Exchange* exchange);

 private:
  http::Response store_status() const;
  Task<Result<http::Response>> snapshots(Context* c);
  Task<Result<void>> authorize_export(const User* user, std::string_view subresource);
  Task<Result<void>> stream_snapshot(Context* c, http::Exchange* exchange);

  Env env_;
  registry::Registry& registry_;
  Authorizer& authorizer_;
  HistoryHandler& history_;
  Backups* backups_;
  std::string version_;
};

}  // namespace skiff::apiserver
