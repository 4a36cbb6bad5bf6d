#include "filters/chain.hpp"

#include "access/state.hpp"
#include "audit/audit.hpp"
#include "authz/authorizer.hpp"
#include "filters/consistency.hpp"
#include "filters/impersonation.hpp"
#include "handlers/router.hpp"
#include "skiff/lib/base/scope_exit.hpp"

namespace skiff::apiserver {
namespace {

// Sets c.user and c.reason, or fails. The result is provisional while checks.pending().
Result<void> impersonate_and_authorize(Context& c, AccessChecks& checks) {
  c.user = nullptr;  // an earlier, provisional pass may have set it
  SKIFF_TRY(c.user, impersonate(c, checks));
  if (!c.info.is_resource && is_public_path(c.info.path)) return {};
  Authorization decided;
  Result<void> allowed = checks.require(*c.user, attributes_of(c), &decided);
  c.reason = std::move(decided.reason);
  c.access.decision = decided.decision;
  if (allowed || decided.error.empty()) return allowed;
  return registry::internal_error(decided.error);
}

// Sets `time` to the lifetime of the result.
auto measure(Clock& clock, Duration& time) {
  return ScopeExit([&clock, &time, start = clock.now()] { time = clock.now() - start; });
}

void set_route_attributes(Context& c) {
  if (!c.route || !c.route->attributes) return;
  c.route_attributes = std::make_unique<const Attributes>(c.route->attributes(c.request));
}

// Health checks are never refused.
Result<void> begin_activity(Context& c) {
  const RequestInfo& info = c.info;
  if (!info.is_resource && is_public_path(info.path)) return {};
  return c.activity.emplace(c.real_user, info.verb, info.is_resource ? info.resource : info.path)
      .check();
}

// Returns the client's Audit-ID, truncated to 64 bytes, or a new one.
std::string audit_id_of(const http::Request& request, Random& random) {
  const std::string_view given = request.headers.get("Audit-ID");
  return given.empty() ? random.uuid() : std::string(given.substr(0, 64));
}

// Returns null if the request is not audited. `access` may be null. `allowed` is the result of
// authentication and authorization.
std::unique_ptr<AuditEntry> begin_audit(Access* access, const Context& c,
                                        const Result<void>& allowed) {
  Audit* audit = access ? access->state().audit.get() : nullptr;
  if (!audit) return nullptr;
  AuditedRequest audited;
  audited.request = &c.request;
  audited.info = &c.info;
  audited.user = c.real_user.get();
  if (c.user && c.user != c.real_user) audited.impersonated = c.user.get();
  audited.anonymous = c.real_user == Authenticator::anonymous();
  audited.impersonation_constraint = c.impersonation_constraint;
  audited.decided = c.user != nullptr;
  audited.id = c.audit_id;
  audited.allowed = allowed.has_value();
  audited.reason = c.reason;
  audited.authorizer_failed = c.user && !allowed && allowed.error().code == Code::internal;
  audited.latency = {c.received, c.access.authentication, c.access.authorization};
  return audit->begin(audited);
}

}  // namespace

// Not a coroutine, so that a watch does not keep the request alive in a frame.
Task<void> FilterChain::handle(http::Request request, http::Exchange& exchange) {
  auto context = std::make_unique<Context>();
  Context& c = *context;
  c.received = env_.clock->now();
  c.request = std::move(request);
  take_token_from_protocols(c.request);
  if (access_ && access_->state().request_header)
    c.request_header = &*access_->state().request_header;
  c.info = parse_request(c.request);
  c.route = router_.find_route(c.info.path);
  set_route_attributes(c);
  c.audit_id = audit_id_of(c.request, *env_.random);
  if (registry_.store().may_lag() || uses_remote_auth()) {
    return with_async_auth(std::move(context), &exchange);
  }
  Result<void> allowed = check_locally(c);
  return with_audit(std::move(context), &exchange, std::move(allowed));
}

bool FilterChain::uses_remote_auth() const {
  return access_ && access_->state().uses_remote_auth();
}

Result<void> FilterChain::check_locally(Context& c) {
  {
    const auto timer = measure(*env_.clock, c.access.authentication);
    SKIFF_CHECK(authentication_.authenticate(c));
  }
  const auto timer = measure(*env_.clock, c.access.authorization);
  AccessChecks checks(authorizer_);  // never pending: no webhook is configured
  return impersonate_and_authorize(c, checks);
}

Task<Result<void>> FilterChain::check_access(Context* c) {
  c->user = c->real_user = nullptr;
  c->reason.clear();
  if (!uses_remote_auth()) co_return check_locally(*c);
  {
    const auto timer = measure(*env_.clock, c->access.authentication);
    SKIFF_CO_CHECK(co_await authentication_.authenticate_remote(c));
  }
  const auto timer = measure(*env_.clock, c->access.authorization);
  AccessChecks checks(authorizer_);
  for (;;) {
    const Result<void> allowed = impersonate_and_authorize(*c, checks);
    if (!checks.pending()) co_return allowed;
    co_await checks.resolve();
  }
}

// The handlers that are running rely on the request having a user, whatever the outcome.
Task<Result<void>> FilterChain::recheck_access(Context* c) {
  const UserPtr user = c->user, real_user = c->real_user;
  const Result<void> allowed = co_await check_access(c);
  c->user = user;
  c->real_user = real_user;
  co_return allowed;
}

Task<Result<void>> FilterChain::check_consistently(Context* c) {
  const Freshness freshness = freshness_of(registry_, *c);
  bool required = freshness == Freshness::required;
  if (!required) {
    const Result<void> allowed = co_await check_access(c);
    required = !allowed || !may_skip_barrier(registry_, *c);
    if (!required && freshness == Freshness::optional) {
      c->recheck_access = [this, c] { return recheck_access(c); };
      co_return allowed;
    }
  }
  Result<void> current = unavailable("no quorum");
  if (required || registry_.store().leader_role() != store::LeaderRole::none) {
    current = co_await registry_.catch_up();
  }
  // Its target may be a kind that has only just arrived.
  set_route_attributes(*c);
  // Also if the request fails, so that its audit event names the user.
  const Result<void> allowed = co_await check_access(c);
  if (!current && (required || !allowed)) co_return current;
  c->stale = !current;
  co_return allowed;
}

Task<void> FilterChain::with_async_auth(std::unique_ptr<Context> context,
                                        http::Exchange* exchange) {
  Result<void> allowed;
  const http::Request& request = context->request;
  if (registry_.store().may_lag() &&
      (has_credentials(request) || authentication_.admits_anonymous(request.path))) {
    allowed = co_await check_consistently(context.get());
  } else {
    allowed = co_await check_access(context.get());
  }
  co_await with_audit(std::move(context), exchange, std::move(allowed));
}

Task<void> FilterChain::with_audit(std::unique_ptr<Context> context, http::Exchange* exchange,
                                   Result<void> allowed) {
  metrics_.record(*context, allowed);
  if (auto entry = begin_audit(access_, *context, allowed)) {
    return dispatch_audited(std::move(context), exchange, std::move(allowed), std::move(entry));
  }
  return dispatch(std::move(context), exchange, std::move(allowed));
}

Task<void> FilterChain::dispatch_audited(std::unique_ptr<Context> context, http::Exchange* exchange,
                                         Result<void> allowed, std::unique_ptr<AuditEntry> entry) {
  // Also when the client leaves a stream, which ends this task.
  const ScopeExit complete([&] { entry->completed(); });
  const std::string user_name = context->real_user ? context->real_user->name : std::string();
  co_await entry->capture_request(&context->request, &context->info, user_name);
  context->audit = entry.get();
  AuditedExchange audited_exchange(*exchange, *entry);
  try {
    co_await dispatch(std::move(context), &audited_exchange, std::move(allowed));
  } catch (const std::exception& e) {
    const auto* system = dynamic_cast<const boost::system::system_error*>(&e);
    if (!system || system->code() != asio::error::operation_aborted) entry->failed(e.what());
    throw;
  }
}

Task<void> FilterChain::dispatch_tracked(std::unique_ptr<Context> context, http::Exchange* exchange,
                                         Result<void> allowed) {
  LegacyTokenUse use = std::exchange(context->legacy_token, {});
  LegacyTokenTracker::report(use, context->warnings,
                             context->audit ? &context->audit->annotations() : nullptr);
  if (!context->stale) co_await legacy_tokens_.record(use.secret);
  use = {};  // a watch may last for days
  co_await dispatch(std::move(context), exchange, std::move(allowed));
}

Task<void> FilterChain::dispatch(std::unique_ptr<Context> context, http::Exchange* exchange,
                                 Result<void> allowed) {
  if (context->legacy_token.secret)
    return dispatch_tracked(std::move(context), exchange, std::move(allowed));
  if (allowed) allowed = begin_activity(*context);
  if (!allowed) return reject(std::move(context), exchange, allowed.error());
  if (context->real_user != Authenticator::anonymous()) exchange->mark_authenticated();
  context->exchange = exchange;
  return router_.route(std::move(context), exchange);
}

}  // namespace skiff::apiserver
