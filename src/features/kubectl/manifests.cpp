#include "manifests.hpp"

#include <glob.h>

#include <filesystem>

#include "skiff/api/editors/meta.hpp"
#include "skiff/api/selector.hpp"
#include "skiff/api/stored_json.hpp"
#include "skiff/lib/base/files.hpp"
#include "skiff/lib/http/connect_limits.hpp"
#include "skiff/lib/http/proxy.hpp"
#include "skiff/lib/http/redirect.hpp"
#include "skiff/program/cmdutil/manifest_text.hpp"
#include "skiff/program/cmdutil/standard_input.hpp"

namespace skiff::kubectl {
namespace {

namespace fs = std::filesystem;
using api::Value;
using api::metav1::PartialObjectMetadata;

Result<void> add_document(const Value& document, std::vector<Value>& out) {
  const api::metav1::PartialObjectMetadataList list(document);
  const std::string kind = list.kind();
  if (kind.empty())
    return bad_request("Object 'Kind' is missing in '" + api::to_json(document) + "'");
  if (kind != "List" && !(kind.ends_with("List") && document.has("items"))) {
    out.push_back(document);
    return {};
  }
  for (const auto listed : list.items()) {
    Value item = listed.json();
    if (item.is_object() && listed.kind().empty()) {  // as in the server's PodList
      api::edit<PartialObjectMetadata>(item)
          .set_api_version(list.api_version())
          .set_kind(kind.substr(0, kind.size() - 4));
    }
    SKIFF_CHECK(add_document(item, out));
  }
  return {};
}

Result<void> list_manifests(const fs::path& directory, bool recursive,
                            std::vector<std::string>& out) {
  SKIFF_TRY(const auto names, files::list(directory));
  for (const std::string& name : names) {
    const fs::path path = directory / name;
    std::error_code ec;
    if (fs::is_directory(fs::symlink_status(path, ec))) {
      if (recursive) SKIFF_CHECK(list_manifests(path, true, out));
    } else if (name.ends_with(".yaml") || name.ends_with(".yml") || name.ends_with(".json")) {
      out.push_back(path);
    }
  }
  return {};
}

bool is_directory_without_manifests(const std::string& path, bool recursive) {
  std::error_code ec;
  std::vector<std::string> found;
  return fs::is_directory(path, ec) && list_manifests(path, recursive, found) && found.empty();
}

std::vector<std::string> expand_pattern(const std::string& path) {
  std::error_code ec;
  if (fs::exists(path, ec) || ec) return {path};
  glob_t found{};
  std::vector<std::string> out;
  if (::glob(path.c_str(), 0, nullptr, &found) == 0) {
    out.assign(found.gl_pathv, found.gl_pathv + found.gl_pathc);
  }
  ::globfree(&found);
  return out;
}

Task<Result<std::string>> download_manifest(Env env, std::string url, std::string authorization) {
  constexpr int kAttempts = 3;
  // It trusts the system's CAs, and has none of the cluster's credentials.
  http::Client client(env, {.connect_timeout = http::kLimitEachStep});
  http::ClientRequest request{
      .url = url.substr(0, url.find('#')), .timeout = 10min, .max_body = kMaxManifestBytes};
  http::allow_proxy(request);
  if (!authorization.empty()) request.headers.add("Authorization", authorization);
  const http::RedirectRules rules{.plain_http = http::RedirectRules::PlainHttp::follow};
  for (int attempt = 1;; ++attempt) {
    auto response = co_await http::request_with_redirects(&client, request, rules);
    if (response && response->status == 200) co_return std::move(response->body);
    if (attempt == kAttempts || (response && response->status < 500)) {
      co_return bad_request(fmt::format(
          "failed to read the URL \"{}\": {}", url,
          response ? fmt::format("HTTP status {}", response->status) : response.error().message));
    }
    co_await env.clock->sleep_for(1s);
  }
}

Task<Result<std::string>> read_whole_input(Executor executor) {
  for (std::string text; text.size() <= kMaxManifestBytes;) {
    SKIFF_CO_TRY(const std::string piece, co_await cmdutil::read_standard_input(executor));
    if (piece.empty()) co_return text;
    text += piece;
  }
  co_return bad_request("the standard input is larger than 256 MiB");
}

Task<Result<std::vector<Value>>> read_source(Session* s, std::string source) {
  const bool is_url = source.starts_with("http://") || source.starts_with("https://");
  if (!is_url && source != "-") co_return read_manifests(source, s->request.recursive);
  std::string authorization;
  if (is_url) {
    SKIFF_CO_TRY(authorization, http::take_user_info(source));
  }
  auto reading =
      is_url ? download_manifest(s->env, source, authorization) : read_whole_input(s->env.executor);
  SKIFF_CO_TRY(const std::string text, co_await std::move(reading));
  co_return annotate(parse_manifests(text), "error parsing " + (is_url ? source : "STDIN"));
}

// Checks the fields that decide which object a request reaches, and fills in the namespace.
Result<void> complete_manifest(const Session& s, Value& document) {
  const api::Resource* resource = resource_of(s, document);
  const PartialObjectMetadata object(document);
  const std::string ns = object.ns();
  if (resource == nullptr) {
    return bad_request(fmt::format(
        "resource mapping not found for name: \"{}\" namespace: \"{}\": no matches for kind "
        "\"{}\" in version \"{}\"\nensure CRDs are installed first",
        object.name(), ns, object.kind(), object.api_version()));
  }
  // A view reads a value of the wrong type as empty, which would select the default namespace.
  const Value& metadata = object.metadata().json();
  if (!metadata.is_object()) return bad_request("metadata must be a map");
  for (const char* field : {"name", "namespace"}) {
    if (metadata[field].is_null() || metadata[field].is_string()) continue;
    return bad_request(fmt::format("metadata.{} must be a string", field));
  }
  if (const Value& map = object.annotations().json(); !map.is_null() && !map.is_object()) {
    return bad_request("metadata.annotations must be a map");
  }
  if (s.request.verb != "create") SKIFF_CHECK(check_object_name(object.name()));
  const auto edit = api::edit<PartialObjectMetadata>(document).metadata();
  if (!resource->namespaced) {
    edit.clear_namespace();
  } else if (ns.empty()) {
    edit.set_namespace(s.ns);
  } else if (!s.request.ns.empty() && ns != s.request.ns) {
    return bad_request(fmt::format(
        "the namespace from the provided object \"{0}\" does not match the namespace \"{1}\". "
        "You must pass '--namespace={0}' to perform this operation.",
        ns, s.request.ns));
  } else {
    return check_object_name(ns);
  }
  return {};
}

}  // namespace

Result<std::vector<Value>> parse_manifests(std::string_view text) {
  const api::ParseLimits limits{kMaxManifestBytes, api::kStoredLimits.max_depth};
  SKIFF_TRY(const std::vector<Value> documents, cmdutil::parse_manifest_text(text, limits));
  std::vector<Value> out;
  for (const Value& document : documents) SKIFF_CHECK(add_document(document, out));
  return out;
}

Result<std::vector<Value>> read_manifests(const std::string& path, bool recursive) {
  const std::vector<std::string> matches = expand_pattern(path);
  if (matches.empty()) return bad_request("the path \"" + path + "\" does not exist");
  std::vector<std::string> paths;
  for (const std::string& match : matches) {
    if (std::error_code ec; fs::is_directory(match, ec)) {
      SKIFF_CHECK(list_manifests(match, recursive, paths));
    } else {
      paths.push_back(match);
    }
  }
  std::vector<Value> out;
  for (const std::string& file : paths) {
    SKIFF_TRY(const std::string text, files::read(file, kMaxManifestBytes));
    SKIFF_TRY(auto documents, annotate(parse_manifests(text), "error parsing " + file));
    std::ranges::move(documents, std::back_inserter(out));
  }
  return out;
}

Task<Result<std::vector<Value>>> find_manifests(Session* s) {
  const Request& r = s->request;
  if (r.files.empty()) co_return bad_request("must specify one of -f and -k");
  SKIFF_CO_TRY(const auto selector, api::LabelSelector::parse(r.selector));
  // Otherwise delete and diff would succeed on the wrong directory, or without a forgotten -R.
  if (is_directory_without_manifests(r.files.front(), r.recursive)) {
    co_return bad_request(
        fmt::format("there are no .json, .yaml or .yml files in \"{}\"", r.files.front()));
  }
  std::vector<Value> out;
  for (const std::string& source : r.files) {
    auto documents = co_await read_source(s, source);
    if (!documents) co_return bad_request(documents.error().message);  // not from the server
    for (Value& document : *documents) {
      if (!selector.matches(api::ObjectView(document).labels().json())) continue;
      if (resource_of(*s, document) == nullptr) SKIFF_CO_CHECK(co_await discover_resources(s));
      // The others may include a missing CRD, so that a second attempt succeeds.
      if (s->check(complete_manifest(*s, document))) out.push_back(std::move(document));
    }
  }
  if (out.empty() && !s->failed && !lists_verb("delete diff", r.verb)) {
    co_return bad_request("no objects passed to " + r.verb);
  }
  co_return out;
}

}  // namespace skiff::kubectl
