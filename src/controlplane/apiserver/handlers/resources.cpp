#include "handlers/resources.hpp"

#include "audit/audit.hpp"
#include "common/json_body.hpp"
#include "handlers/encoding.hpp"
#include "handlers/future_revision.hpp"
#include "skiff/api/codec.hpp"
#include "skiff/api/editors/meta.hpp"
#include "skiff/api/request_text.hpp"
#include "skiff/controlplane/registry/registry.hpp"
#include "skiff/controlplane/registry/scan.hpp"
#include "skiff/lib/http/query_flag.hpp"

namespace skiff::apiserver {
namespace {

using api::Value;
using registry::FieldValidation;
using registry::Target;

Error options_error(std::string_view kind, const api::FieldErrors& problems) {
  return problems.to_error("meta.k8s.io", kind, "");
}

Result<bool> parse_dry_run(const http::Query& query, std::string_view kind) {
  bool dry_run = false;
  for (const std::string_view value : query.all("dryRun")) {
    if (value != "All") {
      api::FieldErrors problems;
      problems.not_supported("dryRun", Value::array({value}), {"All"});
      return options_error(kind, problems);
    }
    dry_run = true;
  }
  return dry_run;
}

// Matches Go's unicode.IsPrint for ASCII, and accepts all other bytes.
bool printable(char c) { return static_cast<unsigned char>(c) >= 0x20 && c != 0x7f; }

// The filter chain has passed the read barrier if the request needs it.
constexpr registry::Consistency kCaughtUp = registry::Consistency::local;

constexpr std::size_t kMaxManager = 128;

Result<FieldValidation> parse_validation(std::string_view text, std::string_view kind) {
  if (text.empty() || text == "Warn") return FieldValidation::warn;
  if (text == "Strict") return FieldValidation::strict;
  if (text == "Ignore") return FieldValidation::ignore;
  api::FieldErrors problems;
  problems.not_supported("fieldValidation", text, {"Ignore", "Strict", "Warn"});
  return options_error(kind, problems);
}

Result<registry::ListOptions> read_options(const http::Query& q) {
  registry::ListOptions o;
  o.resource_version = q.get("resourceVersion");
  o.resource_version_match = q.get("resourceVersionMatch");
  o.label_selector = q.get("labelSelector");
  o.field_selector = q.get("fieldSelector");
  o.continue_token = q.get("continue");
  SKIFF_TRY(const auto limit, integer_parameter(q, "limit"));
  o.limit = limit.value_or(0);
  // Upstream's watch cache ignores the limit here. The page still ends at its size in bytes.
  if (o.limit > 0 && o.resource_version == "0" && o.continue_token.empty()) o.limit = INT32_MAX;
  SKIFF_CHECK(integer_parameter(q, "timeoutSeconds"));
  if (q.has("sendInitialEvents")) {
    api::FieldErrors problems;
    problems.forbidden("sendInitialEvents", "sendInitialEvents is forbidden for list");
    return options_error("ListOptions", problems);
  }
  return o;
}

// Reading one exact revision of an object is an extension.
Result<registry::ListOptions> get_options(const http::Query& q) {
  if (http::is_on(q, "export")) return bad_request("the parameter export is no longer supported");
  registry::ListOptions o;
  o.resource_version = q.get("resourceVersion");
  if (!o.resource_version.empty() && q.get("resourceVersionMatch") == "Exact")
    o.resource_version_match = "Exact";
  return o;
}

Result<Value> delete_options_in_query(const http::Query& q) {
  Value document = Value::object();
  const auto options = api::edit<api::metav1::DeleteOptions>(document);
  SKIFF_TRY(const auto grace_period, integer_parameter(q, "gracePeriodSeconds"));
  if (grace_period) options.set_grace_period_seconds(*grace_period);
  if (const std::string* policy = q.find("propagationPolicy"))
    options.set_propagation_policy(api::metav1::DeletionPropagation::Constant{*policy});
  if (q.has("orphanDependents")) options.set_orphan_dependents(http::is_on(q, "orphanDependents"));
  options.preconditions()
      .set_uid(api::omit_empty(q.get("uid")))
      .set_resource_version(api::omit_empty(q.get("resourceVersion")));
  return document;
}

Result<Value> delete_options(const Context& c) {
  if (c.request.body.empty()) return delete_options_in_query(c.request.query);
  std::vector<std::string> duplicates;
  return parse_body(c, "DeleteOptions", &duplicates);
}

Result<api::PatchType> patch_type(const http::Request& request) {
  std::string_view type = request.headers.get("Content-Type");
  type = type.substr(0, type.find(';'));
  if (type == "application/json-patch+json") return api::PatchType::json;
  if (type == "application/merge-patch+json") return api::PatchType::merge;
  if (type == "application/strategic-merge-patch+json") return api::PatchType::strategic;
  if (type == "application/apply-patch+yaml") return api::PatchType::apply;
  return Error{Code::unsupported_media,
               "the body of the request was in an unknown format - accepted media types include: "
               "application/json-patch+json, application/merge-patch+json, "
               "application/strategic-merge-patch+json, application/apply-patch+yaml"};
}

// Reads the options specific to server-side apply (meta/v1 PatchOptions).
Result<bool> read_force(const http::Query& query, bool is_apply) {
  api::FieldErrors problems;
  if (is_apply && query.get("fieldManager").empty()) {
    problems.required("fieldManager", "is required for apply patch");
  } else if (!is_apply && query.has("force")) {
    problems.forbidden("force", "may not be specified for non-apply patch");
  }
  if (!problems.empty()) return options_error("PatchOptions", problems);
  return http::is_on(query, "force");
}

// Adds the members that no operation of a JSON patch has.
void report_unknown_members(const Value& operations, std::vector<std::string>& problems) {
  constexpr std::size_t kMaxReports = 100;
  for (std::size_t i = 0; i < operations.items().size(); ++i) {
    for (const api::Member& m : operations[i].members()) {
      if (m.name == "op" || m.name == "path" || m.name == "from" || m.name == "value") continue;
      if (problems.size() >= kMaxReports) return;
      problems.push_back("unknown field " +
                         api::to_json(fmt::format("[{}].{}", i, std::string_view(m.name))));
    }
  }
}

Result<Value> parse_patch(const http::Request& request, api::PatchType type,
                          std::vector<std::string>& duplicates) {
  const bool is_apply = type == api::PatchType::apply;
  auto parsed = is_apply ? api::parse_yaml_request(request.body, &duplicates)
                         : parse_json_body(request.body, nullptr, &duplicates);
  if (!parsed) {
    return annotate(parsed.error(), is_apply ? "error decoding YAML" : "error decoding patch");
  }
  for (std::string& d : duplicates) {
    if (!is_apply) d = "duplicate field " + api::to_json(d);
  }
  if (type == api::PatchType::json) {
    report_unknown_members(*parsed, duplicates);
    for (std::string& d : duplicates) d.insert(0, "json patch ");
  }
  return parsed;
}

http::Response removed_status(const Form& form, const api::Resource& resource,
                              const registry::ItemPtr& item) {
  const auto field = [&](std::string_view name) {
    return registry::scan::text(registry::scan::find(item->value, {"metadata", name}));
  };
  api::Value doc;
  const auto status = api::edit<api::metav1::Status>(doc).set_kind("Status").set_api_version("v1");
  status.metadata();  // clients expect the field
  const auto details = status.set_status("Success").details().set_name(field("name"));
  details.set_group(api::omit_empty(resource.group))
      .set_kind(resource.plural)
      .set_uid(field("uid"));
  return http::Response::make(200, form.content_type(),
                              encode_as(form, {http::Buffer(api::to_json(doc) + "\n")}));
}

// Returns ?fieldManager, or the User-Agent's prefix. Validated as upstream.
Result<std::string> manager_of(const http::Request& request, std::string_view options_kind) {
  std::string given(request.query.get("fieldManager"));
  api::FieldErrors problems;
  if (given.size() > kMaxManager) {
    problems.too_long("fieldManager", kMaxManager);
  } else if (!std::all_of(given.begin(), given.end(), printable)) {
    problems.invalid("fieldManager", given, "should only contain printable characters");
  }
  if (!problems.empty()) return options_error(options_kind, problems);
  if (!given.empty()) return given;
  std::string_view agent = request.headers.get("User-Agent");
  agent = agent.substr(0, agent.find('/'));
  std::string out;
  for (const char c : agent.substr(0, kMaxManager)) {
    if (printable(c)) out += c;
  }
  while (agent.size() > kMaxManager && !api::is_utf8(out)) out.pop_back();
  return out;
}

}  // namespace

Result<registry::WriteContext> write_context(Context& c, std::string_view options_kind) {
  registry::WriteContext w;
  w.user = c.user;
  w.source = registry::WriteContext::Source::network;
  w.recheck_access = c.recheck_access;
  w.warnings = &c.warnings;
  if (c.audit) c.audit->attach(w);
  w.waited = &c.waited;
  constexpr Duration kMaxWriteTime = 34s;  // as upstream, but not for a whole collection
  w.deadline = c.deadline;
  if (c.info.verb != "deletecollection")
    w.deadline = std::min(c.deadline, c.received + kMaxWriteTime);
  w.given_manager = c.request.query.get("fieldManager");
  w.given_validation = c.request.query.get("fieldValidation");
  SKIFF_TRY(w.manager, manager_of(c.request, options_kind));
  SKIFF_TRY(w.dry_run, parse_dry_run(c.request.query, options_kind));
  SKIFF_TRY(w.field_validation,
            parse_validation(c.request.query.get("fieldValidation"), options_kind));
  return w;
}

Task<Result<http::Response>> ResourceHandler::read(Context* c) {
  SKIFF_CO_TRY(const ResponseFormat format, response_format(*c, env_.clock->wall()));
  const http::Query& query = c->request.query;
  SKIFF_CO_TRY(const registry::ListOptions options,
               c->info.name.empty() ? read_options(query) : get_options(query));
  if (is_future(registry_.store(), options.resource_version))
    co_await wait_for_revision(env_.clock, &registry_.store(), options.resource_version);
  const store::Revision past =
      c->info.name.empty() ? registry::list_revision(options) : registry::get_revision(options);
  if (past > 0) SKIFF_CO_CHECK(co_await history_access_.check_read(c, past, &options));
  Target target = target_of(*c);
  http::Buffers body;
  if (c->info.name.empty()) {
    if (!c->resource->allows(api::kList)) co_return method_not_allowed();
    SKIFF_CO_TRY(
        registry::Listing listing,
        co_await registry_.fetch_list(std::move(target), options, kCaughtUp, format.detail()));
    SKIFF_CO_TRY(body, co_await encode_response(c, format, std::move(listing)));
  } else {
    const api::Subresource* sub = c->resource->subresource(c->info.subresource);
    const bool allowed = c->info.subresource.empty() ? c->resource->allows(api::kGet)
                                                     : sub && (sub->verbs & api::kGet) != 0;
    if (!allowed) co_return method_not_allowed();
    SKIFF_CO_TRY(const registry::ItemPtr item,
                 co_await registry_.fetch(std::move(target), options, kCaughtUp));
    SKIFF_CO_TRY(body, co_await encode_response(c, format, item));
  }
  co_return http::Response::make(200, format.form.content_type(), std::move(body));
}

Task<Result<http::Response>> ResourceHandler::respond(Context* c, registry::Written written) const {
  SKIFF_CO_TRY(ResponseFormat format, response_format(*c, env_.clock->wall()));
  if (registry::scan::equals(registry::scan::find(written.item->value, {"kind"}), "Status")) {
    format.form.shape = Shape::object;
  }
  Result<http::Buffers> body = co_await encode_response(c, format, written.item);
  // The write has happened, so the client must not get a status that makes it try again.
  if (!body && body.error().code != Code::not_acceptable) {
    co_return Error{Code::internal,
                    "the write succeeded, but its response failed: " + body.error().message};
  }
  if (!body) co_return body.error();
  co_return http::Response::make(written.created ? 201 : 200, format.form.content_type(),
                                 std::move(*body));
}

Task<Result<http::Response>> ResourceHandler::write(Context* c) {
  const std::string& verb = c->info.verb;
  const bool create = verb == "create";
  const bool patch = verb == "patch";
  if (create == !c->info.name.empty() && c->info.subresource.empty()) {
    co_return method_not_allowed();  // POST to an object, PUT to a collection
  }
  if (c->resource->namespaced && c->info.ns.empty()) co_return method_not_allowed();
  const api::Subresource* sub = c->resource->subresource(c->info.subresource);
  if (sub && sub->verbs == api::kCreate && !create) co_return method_not_allowed();
  SKIFF_CO_CHECK(response_format(*c, env_.clock->wall()));  // a bad Accept must prevent the write
  Value document;
  api::PatchType type = api::PatchType::merge;
  SKIFF_CO_TRY(registry::WriteContext context, write_context(*c, create  ? "CreateOptions"
                                                                 : patch ? "PatchOptions"
                                                                         : "UpdateOptions"));
  context.authorize_revision = [this, c](store::Revision revision) {
    static const registry::ListOptions kNone;
    return history_access_.check_read(c, revision, &kNone);
  };
  if (patch) {
    SKIFF_CO_TRY(type, patch_type(c->request));
    const bool is_apply = type == api::PatchType::apply;
    SKIFF_CO_TRY(context.force, read_force(c->request.query, is_apply));
  }
  SKIFF_CO_CHECK(co_await process_body(c, [&]() -> Result<void> {
    SKIFF_TRY(document, patch ? parse_patch(c->request, type, context.duplicate_fields)
                              : parse_body(*c, c->resource->kind, &context.duplicate_fields));
    return {};
  }));
  if (c->audit && !patch) c->audit->identify_object(document);
  Target target = target_of(*c);
  Result<registry::Written> written = Error{};
  if (create) {
    written = co_await registry_.create(std::move(target), std::move(document), std::move(context));
  } else if (patch) {
    written =
        co_await registry_.patch(std::move(target), type, std::move(document), std::move(context));
  } else {
    written = co_await registry_.update(std::move(target), std::move(document), std::move(context));
  }
  if (!written) co_return written.error();
  co_return co_await respond(c, std::move(*written));
}

Task<Result<http::Response>> ResourceHandler::remove(Context* c) {
  // deletecollection is not supported across namespaces.
  if (c->resource->namespaced && c->info.ns.empty()) co_return method_not_allowed();
  SKIFF_CO_TRY(const ResponseFormat format, response_format(*c, env_.clock->wall()));
  SKIFF_CO_TRY(registry::WriteContext context, write_context(*c, "DeleteOptions"));
  registry::DeleteOptions options;
  bool may_answer_accepted = false;  // as upstream, only for `orphanDependents: false`
  SKIFF_CO_CHECK(co_await process_body(c, [&]() -> Result<void> {
    SKIFF_TRY(const Value document, delete_options(*c));
    SKIFF_TRY(options, registry::parse_delete_options(document));
    const api::metav1::DeleteOptions given(document);
    may_answer_accepted = given.has_orphan_dependents() && !given.orphan_dependents();
    // Upstream reads this deprecated option differently for a namespace.
    if (may_answer_accepted && c->resource->is("", "namespaces"))
      options.propagation_policy = "Foreground";
    return {};
  }));
  Target target = target_of(*c);
  if (!c->info.name.empty()) {
    auto written =
        co_await registry_.remove(std::move(target), std::move(options), std::move(context));
    if (!written) co_return written.error();
    if (written->returns_status) co_return removed_status(format.form, *c->resource, written->item);
    const bool accepted = may_answer_accepted && !written->removed;
    Result<http::Response> response = co_await respond(c, std::move(*written));
    if (response && accepted) response->status = 202;
    co_return response;
  }
  SKIFF_CO_TRY(registry::ListOptions list_options, read_options(c->request.query));
  // The response contains the objects as they were listed.
  if (const store::Revision past = registry::list_revision(list_options)) {
    SKIFF_CO_CHECK(co_await history_access_.check_read(c, past, &list_options));
  }
  auto listing = co_await registry_.remove_collection(std::move(target), std::move(list_options),
                                                      std::move(options), std::move(context));
  if (!listing) co_return listing.error();
  SKIFF_CO_TRY(http::Buffers body, co_await encode_response(c, format, std::move(*listing)));
  co_return http::Response::make(200, format.form.content_type(), std::move(body));
}

}  // namespace skiff::apiserver
