// kubectl api-resources, api-versions, version, cluster-info and auth.

#include <set>

#include "output.hpp"
#include "skiff/api/editors/authentication.hpp"
#include "skiff/api/editors/authorization.hpp"
#include "skiff/api/helpers/views.hpp"
#include "skiff/lib/base/print.hpp"
#include "skiff/lib/base/text.hpp"
#include "skiff/program/cmdutil/connection.hpp"
#include "verbs.hpp"

namespace skiff::kubectl {
namespace {

using api::Value;

std::string comma_separated(api::ListView<std::string> list) {
  return join(api::to_vector(list), ",");
}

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

Task<Result<int>> can_i(Session* s, std::vector<std::string> arguments) {
  if (arguments.size() < 2)
    co_return bad_request(
        "you must specify two or three arguments: verb, resource, and optional resourceName");
  using api::authorizationv1::SelfSubjectAccessReview;
  Value review = api::Document<SelfSubjectAccessReview>().release();
  const auto spec = api::edit<SelfSubjectAccessReview>(review).spec();
  if (arguments[1].starts_with('/')) {
    spec.non_resource_attributes().set_path(arguments[1]).set_verb(arguments[0]);
  } else {
    const std::size_t slash = arguments[1].find('/');
    std::string resource = arguments[1].substr(0, slash);
    std::string group;
    if (const auto names = co_await find_name(s, resource)) {
      resource = std::string(names->front().resource->plural);
      group = std::string(names->front().resource->group);
    }
    const auto attributes = spec.resource_attributes();
    attributes.set_verb(arguments[0]).set_resource(resource).set_group(group);
    if (!s->request.all_namespaces) attributes.set_namespace(s->ns);
    if (slash != std::string::npos) attributes.set_name(arguments[1].substr(slash + 1));
    if (arguments.size() > 2) attributes.set_name(arguments[2]);
    attributes.set_subresource(api::omit_empty(s->request.options.subresource));
  }
  const client::Ref ref{"authorization.k8s.io", "v1", "selfsubjectaccessreviews"};
  SKIFF_CO_TRY(const auto response, co_await create_review(s, ref, std::move(review)));
  const bool allowed = SelfSubjectAccessReview(response).status().allowed();
  const auto& reason = SelfSubjectAccessReview(response).status().reason();
  print_out("{}{}\n", allowed ? "yes" : "no", !allowed && !reason.empty() ? " - " + reason : "");
  co_return allowed ? 0 : 1;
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
  const std::string groups = join(api::to_vector(user.groups()), " ");
  if (!groups.empty()) rows.push_back({"Groups", "[" + groups + "]"});
  for (const auto [key, value] : user.extra()) {
    rows.push_back({"Extra: " + std::string(key), "[" + comma_separated(value) + "]"});
  }
  print_out("{}", format_table(rows));
  co_return 0;
}

}  // namespace

Task<Result<int>> run_api_versions(Session* s) {
  std::set<std::string> all = {"v1"};
  SKIFF_CO_TRY(const Value groups, co_await s->get("/apis"));
  for (const auto group : api::metav1::APIGroupList(groups).groups()) {
    for (const auto version : group.versions()) all.insert(version.group_version());
  }
  for (const std::string& version : all) print_out("{}\n", version);
  co_return 0;
}

Task<Result<int>> run_api_resources(Session* s) {
  const bool wide = s->request.output == "wide";
  const Options& o = s->request.options;
  SKIFF_CO_TRY(const Value groups, co_await s->get("/apis"));
  std::vector<std::string> preferred = {"v1"};
  for (const auto group : api::metav1::APIGroupList(groups).groups()) {
    preferred.push_back(group.preferred_version().group_version());
  }
  std::vector<std::pair<std::string, Row>> found;  // sorted by group, then name
  for (const std::string& version : preferred) {
    const std::string path = version == "v1" ? "/api/v1" : "/apis/" + version;
    const auto list = co_await s->get(path);
    if (!list) continue;  // an aggregated API that is unavailable
    const std::string group = version == "v1" ? "" : version.substr(0, version.find('/'));
    if (!o.api_group.empty() && o.api_group != group) continue;
    for (const auto r : api::metav1::APIResourceList(*list).resources()) {
      const auto& name = r.name();
      const bool namespaced = r.namespaced();
      if (name.find('/') != std::string::npos || r.verbs().empty()) continue;
      if (o.namespaced && *o.namespaced != namespaced) continue;
      const auto lacks = [&](std::string_view verb) { return !r.verbs().contains(verb); };
      if (std::ranges::any_of(o.verbs, lacks)) continue;
      if (s->request.output == "name") {
        found.emplace_back(group + " " + name, Row{name + (group.empty() ? "" : "." + group)});
        continue;
      }
      Row row = {name, comma_separated(r.short_names()), version, namespaced ? "true" : "false",
                 r.kind()};
      if (wide)
        row.insert(row.end(), {comma_separated(r.verbs()), comma_separated(r.categories())});
      found.emplace_back(group + " " + name, std::move(row));
    }
  }
  std::ranges::sort(found);
  std::vector<Row> rows;
  if (s->request.output != "name" && !s->request.no_headers) {
    rows.push_back({"NAME", "SHORTNAMES", "APIVERSION", "NAMESPACED", "KIND"});
    if (wide) rows[0].insert(rows[0].end(), {"VERBS", "CATEGORIES"});
  }
  for (auto& [key, row] : found) rows.push_back(std::move(row));
  print_out("{}", format_table(rows));
  co_return 0;
}

Task<Result<int>> run_version(Session* s) {
  SKIFF_CO_TRY(const Value server, co_await s->get("/version"));
  const std::string version = server["gitVersion"].as_string();
  if (!s->request.output.empty()) {
    const Value output = Value::object({{"serverVersion", server}});
    SKIFF_CO_TRY(const std::string text, render(s->request.output, output));
    print_out("{}", text);
  } else {
    print_out("Client Version: skiff\nServer Version: {}\n", version);
  }
  co_return 0;
}

Task<Result<int>> run_cluster_info(Session* s) {
  print_out("Kubernetes control plane is running at {}\n", s->client.access().server);
  co_return 0;
}

Task<Result<int>> run_auth(Session* s) {
  std::vector<std::string> arguments = s->request.arguments;
  const std::string subcommand = arguments.empty() ? "" : arguments.front();
  if (subcommand == "whoami") co_return co_await who_am_i(s);
  if (subcommand != "can-i") co_return bad_request("expected auth can-i VERB TYPE, or auth whoami");
  arguments.erase(arguments.begin());
  co_return co_await can_i(s, std::move(arguments));
}

}  // namespace skiff::kubectl
