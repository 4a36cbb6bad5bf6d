// kubectl api-resources, api-versions and version.

#include <set>

#include "output.hpp"
#include "skiff/api/helpers/views.hpp"
#include "skiff/lib/base/print.hpp"
#include "skiff/lib/base/text.hpp"
#include "verbs.hpp"

namespace skiff::kubectl {
namespace {

using api::Value;

std::string comma_separated(api::ListView<std::string> list) {
  return join(api::to_vector(list), ",");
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
  if (prints_documents(s->request.output) && s->request.output != "name")
    co_return bad_request("api-resources supports only -o wide and -o name");
  SKIFF_CO_TRY(const Value groups, co_await s->get("/apis"));
  std::vector<std::string> preferred = {"v1"};
  for (const auto group : api::metav1::APIGroupList(groups).groups()) {
    preferred.push_back(group.preferred_version().group_version());
    // A resource may exist only in another version.
    for (const auto other : group.versions()) {
      if (!contains(preferred, other.group_version())) preferred.push_back(other.group_version());
    }
  }
  std::set<std::pair<std::string, std::string>> seen;
  std::vector<std::pair<std::string, Row>> found;  // sorted by group, then name
  for (const std::string& version : preferred) {
    const std::string path = version == "v1" ? "/api/v1" : "/apis/" + version;
    const auto list = co_await s->get(path);
    if (!list) {
      s->report_error(unavailable(
          fmt::format("failed to list the resources of {}: {}", version, list.error().message)));
      continue;
    }
    const std::string group = version == "v1" ? "" : version.substr(0, version.find('/'));
    if (o.api_group && o.api_group != group) continue;
    for (const auto r : api::metav1::APIResourceList(*list).resources()) {
      const auto& name = r.name();
      const bool namespaced = r.namespaced();
      if (name.find('/') != std::string::npos || r.verbs().empty()) continue;
      if (!seen.emplace(group, name).second) continue;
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
  const std::string& format = s->request.output;
  if (!format.empty() && format != "json" && format != "yaml")
    co_return bad_request("--output must be 'yaml' or 'json'");
  if (format.empty()) print_out("Client Version: skiff\n");
  SKIFF_CO_TRY(const Value server, co_await s->get("/version"));
  const std::string version = server["gitVersion"].as_string();
  if (!s->request.output.empty()) {
    const Value output = Value::object({{"serverVersion", server}});
    SKIFF_CO_TRY(const std::string text, render(s->request.output, output));
    print_out("{}", text);
  } else {
    print_out("Server Version: {}\n", version);
  }
  co_return 0;
}

}  // namespace skiff::kubectl
