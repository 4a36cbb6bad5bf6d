#include "filters/chain.hpp"

#include "access/state.hpp"
#include "filters/audit.hpp"
#include "filters/authorization.hpp"
#include "filters/impersonation.hpp"
#include "handlers/history.hpp"
#include "router.hpp"

namespace skiff::apiserver {
namespace {

Result<void> impersonate_and_authorize(Context& c, AccessChecks& checks) {
  c.user = nullptr;  // an earlier, provisional pass may have set it
  SKIFF_TRY(c.user, impersonate(c, checks));
  return authorize_request(c, checks);
}

}  // namespace

// Not a coroutine, so that a watch does not keep the request alive in a frame.
Task<void> FilterChain::handle(http::Request request, http::Exchange& exchange) {
  auto context = std::make_unique<Context>();
  Context& c = *context;
  c.received = env_.clock->now();
  c.request = std::move(request);
  take_token_from_protocols(c.request.headers);
  c.info = parse_request(c.request);
  c.history = parse_history_request(catalog_, c.request);
  c.audit_id = audit_id_of(c.request, *env_.random);
  if (access_ && access_->state().uses_remote_auth()) {
    return with_remote_auth(std::move(context), &exchange);
  }
  return with_local_auth(std::move(context), &exchange);
}

Task<void> FilterChain::with_local_auth(std::unique_ptr<Context> context,
                                        http::Exchange* exchange) {
  Result<void> allowed = authentication_.authenticate(*context);
  AccessChecks checks(authorizer_);  // never pending: no webhook is configured
  if (allowed) allowed = impersonate_and_authorize(*context, checks);
  return with_audit(std::move(context), exchange, std::move(allowed));
}

Task<void> FilterChain::with_remote_auth(std::unique_ptr<Context> context,
                                         http::Exchange* exchange) {
  Result<void> allowed = co_await authentication_.authenticate_remote(context.get());
  if (allowed) {
    AccessChecks checks(authorizer_);
    for (;;) {
      allowed = impersonate_and_authorize(*context, checks);
      if (!checks.pending()) break;
      co_await checks.resolve();
    }
  }
  co_await with_audit(std::move(context), exchange, std::move(allowed));
}

Task<void> FilterChain::with_audit(std::unique_ptr<Context> context, http::Exchange* exchange,
                                   Result<void> allowed) {
  if (auto entry = begin_audit(access_, *context, allowed)) {
    return dispatch_audited(std::move(context), exchange, std::move(allowed), std::move(entry));
  }
  return dispatch(std::move(context), exchange, std::move(allowed));
}

Task<void> FilterChain::dispatch_audited(std::unique_ptr<Context> context, http::Exchange* exchange,
                                         Result<void> allowed, std::unique_ptr<AuditEntry> entry) {
  // Also when the client leaves a stream, which ends this task.
  struct End {
    AuditEntry& entry;
    ~End() { entry.completed(); }
  } end{*entry};
  Task<void> capturing = entry->capture_request(
      &context->request, context->real_user ? context->real_user->name : std::string());
  co_await std::move(capturing);
  context->audit = &entry->annotations();
  AuditedExchange through(*exchange, *entry);
  co_await dispatch(std::move(context), &through, std::move(allowed));
}

Task<void> FilterChain::dispatch(std::unique_ptr<Context> context, http::Exchange* exchange,
                                 Result<void> allowed) {
  if (!allowed) return reject(std::move(context), exchange, allowed.error());
  if (context->real_user != Authenticator::anonymous()) exchange->mark_authenticated();
  return router_.route(std::move(context), exchange);
}

}  // namespace skiff::apiserver
