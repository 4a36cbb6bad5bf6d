// Request filters for external authentication and authorization, and for audit logging.
#include "access/state.hpp"
#include "request_handler.hpp"

namespace skiff::apiserver {
namespace {

constexpr std::string_view kBearer = "Bearer ";

std::string bearer_token(const http::Request& request) {
  const std::string_view header = request.headers.get("Authorization");
  if (header.size() <= kBearer.size()) return "";
  for (std::size_t i = 0; i < kBearer.size(); ++i) {
    if ((header[i] | 0x20) != (kBearer[i] | 0x20)) return "";
  }
  return std::string(header.substr(kBearer.size()));
}

}  // namespace

http::Authentication RequestHandler::authenticate(const http::Request& header) {
  using enum http::Authentication;
  if (const auto user = authenticator_.authenticate(header); user && *user) return succeeded;
  const std::string token = bearer_token(header);
  if (token.empty() || !options_.access) return failed;
  Access::State& external = options_.access->state();
  if (external.known_tokens.find(token, env_.clock->now()) != nullptr) return succeeded;
  return external.issuers.empty() && !external.tokens ? failed : unknown;
}

// The cluster's own credentials count first: nobody outside is told of them.
Task<Result<void>> RequestHandler::authenticate_remote(Context* c) {
  const Result<void> known = identify(*c);
  std::string token = bearer_token(c->request);
  if (known || known.error().code != Code::unauthorized || token.empty()) co_return known;
  SKIFF_CO_TRY(c->real_user, co_await options_.access->state().authenticate(std::move(token)));
  co_return Result<void>();
}

Task<void> RequestHandler::authenticate_and_authorize(std::unique_ptr<Context> context,
                                                      http::Exchange* exchange, TimePoint begin) {
  Context& c = *context;
  Result<void> allowed = co_await authenticate_remote(&c);
  if (allowed) {
    AccessChecks checks(authorizer_);
    for (;;) {
      allowed = authorize(c, checks);
      if (!checks.pending()) break;
      co_await checks.resolve();
    }
  }
  auto entry = audit(c, allowed);
  if (entry) {
    co_await with_audit(std::move(context), exchange, begin, std::move(allowed), std::move(entry));
  } else {
    co_await proceed(std::move(context), exchange, begin, std::move(allowed));
  }
}

std::unique_ptr<AuditEntry> RequestHandler::audit(const Context& c,
                                                  const Result<void>& allowed) const {
  Audit* audit = options_.access ? options_.access->state().audit.get() : nullptr;
  if (!audit) return nullptr;
  AuditedRequest about;
  about.request = &c.request;
  about.info = &c.info;
  about.user = c.real_user.get();
  if (c.user && c.user != c.real_user) about.impersonated = c.user.get();
  about.id = c.audit_id;
  about.allowed = allowed.has_value();
  about.reason = c.reason;
  return audit->begin(about);
}

Task<void> RequestHandler::with_audit(std::unique_ptr<Context> context, http::Exchange* exchange,
                                      TimePoint begin, Result<void> allowed,
                                      std::unique_ptr<AuditEntry> entry) {
  // Also when the client leaves a stream, which ends this task.
  struct End {
    AuditEntry& entry;
    ~End() { entry.completed(); }
  } end{*entry};
  context->audit = &entry->annotations();
  AuditedExchange through(*exchange, *entry);
  co_await proceed(std::move(context), &through, begin, std::move(allowed));
}

}  // namespace skiff::apiserver
