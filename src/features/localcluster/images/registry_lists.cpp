#include "images/registry_lists.hpp"

#include <fmt/format.h>

#include <map>
#include <set>

#include "skiff/api/value.hpp"
#include "skiff/lib/base/files.hpp"
#include "skiff/lib/base/text.hpp"

namespace skiff::localcluster {
namespace {

using SortedNames = std::set<std::string>;

// The tags by repository.
Result<std::map<std::string, SortedNames>> read_tags(const std::string& directory) {
  std::map<std::string, SortedNames> tags;
  SKIFF_TRY(const std::vector<std::string> tag_files, files::list(directory + "/tags"));
  for (const std::string& file : tag_files) {
    const Result<std::string> name = files::read(fmt::format("{}/names/{}", directory, file));
    if (!name && name.error().code == Code::not_found) continue;
    if (!name) return name.error();
    const std::size_t colon = name->rfind(':');
    tags[name->substr(0, colon)].insert(name->substr(colon + 1));
  }
  return tags;
}

// Responds with `body`, and the requested page of `names` as its member `key`.
Result<http::Response> respond_with_page(const http::Request& request, api::Value body,
                                         const char* key, const SortedNames& names) {
  std::optional<std::size_t> size = names.size();
  if (request.query.has("n")) size = parse_integer<std::size_t>(request.query.get("n"));
  if (!size) return bad_request("the parameter n must be a number of entries");
  api::Value page = api::Value::array();
  auto next = names.upper_bound(std::string(request.query.get("last")));
  for (std::size_t i = 0; i < *size && next != names.end(); ++i) page.push_back(*next++);
  body.set(key, std::move(page));
  http::Response response = http::Response::make(200, "application/json", {api::to_json(body)});
  if (*size != 0 && next != names.end()) {
    response.headers.add("Link", fmt::format(R"(<{}?n={}&last={}>; rel="next")",
                                             http::percent_encode(request.path, "/"), *size,
                                             http::percent_encode(*std::prev(next))));
  }
  return response;
}

}  // namespace

Result<http::Response> list_tags(const std::string& directory, const std::string& repository,
                                 const http::Request& request) {
  SKIFF_TRY(const auto tags, read_tags(directory));
  const auto found = tags.find(repository);
  if (found == tags.end()) return Error{Code::not_found, "the repository has no tags"};
  return respond_with_page(request, api::Value::object({{"name", repository}}), "tags",
                           found->second);
}

Result<http::Response> list_repositories(const std::string& directory,
                                         const http::Request& request) {
  SKIFF_TRY(const auto tags, read_tags(directory));
  SortedNames repositories;
  for (const auto& [repository, its_tags] : tags) repositories.insert(repository);
  return respond_with_page(request, api::Value::object(), "repositories", repositories);
}

}  // namespace skiff::localcluster
