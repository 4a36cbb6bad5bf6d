#include "object_writes.hpp"

#include "skiff/api/stored_json.hpp"
#include "skiff/features/kubectl/session.hpp"
#include "skiff/lib/pki/keys.hpp"
#include "skiff/program/cmdutil/connection.hpp"

namespace skiff::dashboard {
namespace {

Result<std::string> object_path(const client::Ref& ref) {
  for (const std::string* segment : {&ref.version, &ref.resource, &ref.name})
    SKIFF_CHECK(kubectl::check_object_name(*segment));
  for (const std::string* segment : {&ref.group, &ref.ns}) {
    if (!segment->empty()) SKIFF_CHECK(kubectl::check_object_name(*segment));
  }
  return client::path_of(ref);
}

const char* media_type_of(const api::WriteRequest& write) {
  if (write.type != api::WriteRequest::Type::patch) return "application/json";
  if (write.patch_type == api::PatchType::json) return "application/json-patch+json";
  if (write.patch_type == api::PatchType::merge) return "application/merge-patch+json";
  return "application/strategic-merge-patch+json";
}

}  // namespace

Task<Result<api::Value>> read_target(client::HttpClient* client, client::Ref ref) {
  SKIFF_CO_TRY(std::string path, object_path(ref));
  co_return co_await cmdutil::get_json(client, std::move(path));
}

Task<Result<Written>> send_to_target(client::HttpClient* client, WriteTarget target,
                                     api::WriteRequest write) {
  using Type = api::WriteRequest::Type;
  http::ClientRequest request{.timeout = 90s};  // the server answers a slow request after 60 s
  SKIFF_CO_TRY(request.url, object_path(target.ref));
  request.headers.add("Content-Type", media_type_of(write));
  if (write.type == Type::remove) {
    request.method = http::Method::delete_;
    write.delete_options.dry_run = target.is_dry_run();
    request.body = api::to_json(client::delete_body(write.delete_options));
  } else {
    request.method = write.type == Type::patch ? http::Method::patch : http::Method::put;
    request.url += "?fieldManager=skiff-page&fieldValidation=Strict";
    if (target.is_dry_run()) request.url += "&dryRun=All";
    request.body = api::to_json(write.object);
  }
  const Result<http::ClientResponse> response = co_await client->request(std::move(request));
  Written written;
  SKIFF_CO_TRY(written.object, cmdutil::json_of(response));
  for (const std::string_view header : response->headers.all("Warning")) {  // 299 - "text"
    const auto text = api::parse_json(header.substr(std::min(header.find('"'), header.size())));
    if (text) written.warnings.push_back(text->as_string());
  }
  co_return written;
}

std::string plan_of(const api::Value& shown) {
  pki::Sha256 hash;
  hash.update(api::to_json(shown));
  return hash.finish();
}

}  // namespace skiff::dashboard
