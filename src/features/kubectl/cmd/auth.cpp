// kubectl auth.
#include "output.hpp"
#include "skiff/api/editors/authentication.hpp"
#include "skiff/api/editors/authorization.hpp"
#include "skiff/api/helpers/views.hpp"
#include "skiff/lib/base/print.hpp"
#include "skiff/program/cmdutil/connection.hpp"
#include "verbs.hpp"

namespace skiff::kubectl {
namespace {

using api::Value;

// Creates a review of the caller, or of the user that --as names.
Task<Result<Value>> create_review(Session* s, client::Ref ref, Value review) {
  const Options& o = s->request.options;
  http::ClientRequest request{.method = http::Method::post, .url = client::path_of(ref)};
  request.headers.add("Content-Type", "application/json");
  if (!o.as.empty()) request.headers.add("Impersonate-User", o.as);
  for (const std::string& group : o.as_group) request.headers.add("Impersonate-Group", group);
  request.body = api::to_json(review);
  co_return cmdutil::json_of(co_await s->client.request(std::move(request)));
}

// Null for a type that is reviewed as it was written.
Task<Result<const api::Resource*>> find_reviewed_type(Session* s, std::string type) {
  const api::Resource* resource = nullptr;
  if (type == "*") co_return resource;
  const auto names = co_await find_name(s, type);
  if (!names && names.error().code != Code::bad_request) co_return names.error();
  if (names && names->size() == 1) resource = names->front().resource;
  if (resource == nullptr && type != "users" && type != "groups") {
    print_err("Warning: the server doesn't have a resource type '{}'\n\n", type);
  } else if (resource != nullptr && !resource->namespaced && !s->request.all_namespaces) {
    print_err("Warning: resource '{}' is not namespace scoped{}\n\n", resource->plural,
              resource->group.empty() ? "" : fmt::format(" in group '{}'", resource->group));
  }
  co_return resource;
}

void warn_of_unknown_verb(const std::string& verb, bool for_path) {
  const char* known = for_path ? "head options post put"
                               : "approve attest bind create deletecollection escalate impersonate "
                                 "list sign update use watch";
  if (lists_verb("* delete get patch", verb) || lists_verb(known, verb)) return;
  print_err("Warning: verb '{}' is not a known verb\n\n", verb);
}

Task<Result<int>> can_i(Session* s, std::vector<std::string> arguments) {
  if (arguments.size() != 2) co_return bad_request("expected auth can-i VERB TYPE[/NAME]|PATH");
  if (!s->request.output.empty()) co_return bad_request("can-i has no output formats");
  using api::authorizationv1::SelfSubjectAccessReview;
  Value review = api::Document<SelfSubjectAccessReview>().release();
  const auto spec = api::edit<SelfSubjectAccessReview>(review).spec();
  if (arguments[1].starts_with('/')) {
    if (!s->request.options.subresource.empty())
      co_return bad_request("--subresource cannot be used with a path");
    spec.non_resource_attributes().set_path(arguments[1]).set_verb(arguments[0]);
  } else {
    const std::size_t slash = arguments[1].find('/');
    std::string resource = arguments[1].substr(0, slash);
    std::string group;
    SKIFF_CO_TRY(const api::Resource* const known, co_await find_reviewed_type(s, resource));
    if (known != nullptr) {
      resource = known->plural;
      group = known->group;
    }
    const auto attributes = spec.resource_attributes();
    attributes.set_verb(arguments[0]).set_resource(resource).set_group(group);
    if (!s->request.all_namespaces) attributes.set_namespace(s->ns);
    if (slash != std::string::npos) attributes.set_name(arguments[1].substr(slash + 1));
    attributes.set_subresource(api::omit_empty(s->request.options.subresource));
  }
  warn_of_unknown_verb(arguments[0], arguments[1].starts_with('/'));
  const client::Ref ref{"authorization.k8s.io", "v1", "selfsubjectaccessreviews"};
  SKIFF_CO_TRY(const auto response, co_await create_review(s, ref, std::move(review)));
  const auto status = SelfSubjectAccessReview(response).status();
  std::string denial = "no";
  for (const api::String* detail : {&status.reason(), &status.evaluation_error()}) {
    if (!detail->empty()) denial += " - " + *detail;
  }
  if (!s->request.options.quiet) print_out("{}\n", status.allowed() ? "yes" : denial);
  co_return status.allowed() ? 0 : 1;
}

Task<Result<int>> who_am_i(Session* s) {
  using api::authenticationv1::SelfSubjectReview;
  const api::Document<SelfSubjectReview> review;
  const client::Ref ref{"authentication.k8s.io", "v1", "selfsubjectreviews"};
  SKIFF_CO_TRY(const auto response, co_await create_review(s, ref, review.json()));
  if (!s->request.output.empty()) {
    SKIFF_CO_TRY(const std::string text, render(s->request.output, response));
    print_out("{}", text);
    co_return 0;
  }
  const auto user = SelfSubjectReview(response).status().user_info();
  std::vector<Row> rows = {{"ATTRIBUTE", "VALUE"}, {"Username", user.username()}};
  if (!user.uid().empty()) rows.push_back({"UID", user.uid()});
  const std::string groups = join(api::to_vector(user.groups()), " ");
  if (!groups.empty()) rows.push_back({"Groups", "[" + groups + "]"});
  for (const auto [key, value] : user.extra()) {
    rows.push_back({"Extra: " + std::string(key), "[" + join(api::to_vector(value), " ") + "]"});
  }
  print_out("{}", format_table(rows));
  co_return 0;
}

}  // namespace

Task<Result<int>> run_auth(Session* s) {
  std::vector<std::string> arguments = s->request.arguments;
  const std::string subcommand = arguments.empty() ? "" : arguments.front();
  if (subcommand == "whoami") co_return co_await who_am_i(s);
  if (subcommand != "can-i") co_return bad_request("expected auth can-i VERB TYPE, or auth whoami");
  arguments.erase(arguments.begin());
  co_return co_await can_i(s, std::move(arguments));
}

}  // namespace skiff::kubectl
