// kubectl wait: waits for a condition or for deletion.
#include <cstdio>

#include "output.hpp"
#include "skiff/api/views/common.hpp"
#include "skiff/base/text.hpp"
#include "verbs.hpp"

namespace skiff::kubectl {
namespace {

using api::Value;

struct Condition {
  enum class Type : std::uint8_t { deleted, created, condition, path };
  Type type = Type::condition;
  std::string name;   // of the condition, or the path
  std::string value;  // "": any, of a path
  bool any = false;
};

Result<Condition> parse_condition(const std::string& text) {
  Condition out;
  if (text == "delete") {
    out.type = Condition::Type::deleted;
    return out;
  }
  if (text == "create") {
    out.type = Condition::Type::created;
    return out;
  }
  const std::size_t equals = text.find('=');
  const std::string kind = text.substr(0, equals);
  const std::string rest = equals == std::string::npos ? "" : text.substr(equals + 1);
  if (kind == "condition" && !rest.empty()) {
    const std::size_t value = rest.find('=');
    out.name = rest.substr(0, value);
    out.value = value == std::string::npos ? "true" : rest.substr(value + 1);
    return out;
  }
  if (kind == "jsonpath" && !rest.empty()) {
    // '{.status.phase}'=Running; the path may have equal signs of its own, in filters.
    const std::size_t close = rest.rfind('}');
    if (close == std::string::npos) {
      return bad_request(
          "jsonpath wait format must be --for=jsonpath='{.status.readyReplicas}'=3 or "
          "--for=jsonpath='{.status.readyReplicas}'");
    }
    out.type = Condition::Type::path;
    out.name = rest.substr(0, close + 1);
    out.any = close + 1 == rest.size();
    if (!out.any) out.value = rest.substr(close + 2);
    return out;
  }
  return bad_request("unrecognized condition: \"" + text + "\"");
}

bool holds(const Condition& c, const Value& object) {
  if (c.type == Condition::Type::created) return true;
  if (c.type == Condition::Type::path) {
    const auto text = fill_template(c.name, object);
    return text && (c.any ? !text->empty() : *text == c.value);
  }
  const api::commonv1::Object view(object);
  for (const auto condition : view.status().conditions()) {
    if (!iequals(condition.type(), c.name)) continue;
    // The view does not tell an absent field from 0, which a custom resource may have.
    const Value& observed = condition.json()["observedGeneration"];
    if (observed.is_int() && observed.as_int() < view.generation()) return false;
    return iequals(condition.status(), c.value);
  }
  return false;
}

Task<Result<void>> wait_for_one(Session* s, const api::Resource* r, client::Ref ref,
                                Condition wanted, TimePoint end) {
  const std::string on = std::string(r->plural) + "/" + ref.name;
  const bool at_once = s->env.clock->now() >= end;
  for (bool first = true;; first = false) {
    const auto now = co_await s->client.get(ref);
    const bool missing = !now && now.error().code == Code::not_found;
    if (!now && !missing) co_return now.error();
    const bool met =
        wanted.type == Condition::Type::deleted ? missing : now && holds(wanted, (*now)->root());
    if (met && missing && first) co_return Result<void>();  // already deleted
    if (met) break;
    if (missing && wanted.type != Condition::Type::created) co_return now.error();
    if (s->env.clock->now() >= end) {
      co_return bad_request(at_once ? "condition not met for " + on
                                    : "timed out waiting for the condition on " + on);
    }
    co_await s->env.clock->sleep_for(50ms);
  }
  std::printf("%s condition met\n", display_name(*r, ref.name).c_str());
  std::fflush(stdout);
  co_return Result<void>();
}

}  // namespace

Task<Result<int>> run_wait(Session* s) {
  SKIFF_CO_TRY(const Condition wanted, parse_condition(s->request.options.text("for")));
  SKIFF_CO_TRY(const Duration limit, parse_duration(s->request.timeout));
  const TimePoint end = limit >= Duration(0) ? s->env.clock->now() + limit : TimePoint::max();
  std::vector<std::pair<const api::Resource*, client::Ref>> refs;
  SKIFF_CO_TRY(const auto names, co_await find_names(s, s->request.words));
  for (const Named& n : names) {
    if (!n.name.empty()) refs.emplace_back(n.resource, s->ref_of(*n.resource, n.name));
  }
  if (refs.empty()) {
    SKIFF_CO_TRY(const auto targets, co_await find_targets(s, s->request.words));
    for (const Target& t : targets) refs.emplace_back(t.resource, t.ref);
  }
  if (refs.empty() && wanted.type != Condition::Type::deleted) {
    co_return bad_request("no matching resources found");
  }
  int exit_code = 0;
  for (const auto& [resource, ref] : refs) {
    const auto done = co_await wait_for_one(s, resource, ref, wanted, end);
    if (done) continue;
    const bool server = done.error().code == Code::not_found;
    std::fprintf(stderr, "%s: %s\n", server ? "Error from server (NotFound)" : "error",
                 done.error().message.c_str());
    exit_code = 1;
  }
  co_return exit_code;
}

}  // namespace skiff::kubectl
