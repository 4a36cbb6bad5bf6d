#include "openapi/openapi.hpp"

#include "common/status.hpp"
#include "openapi/convert.hpp"
#include "openapi/protobuf.hpp"
#include "serializer/negotiation.hpp"
#include "skiff/lib/base/offload.hpp"
#include "skiff/lib/http/gzip.hpp"
#include "skiff/lib/pki/keys.hpp"

namespace skiff::apiserver {
namespace {

using api::Value;
using openapi::Dialect;

std::string path_of(const api::Resource& r) {
  return (r.group.empty() ? "api/" : "apis/" + std::string(r.group) + "/") + std::string(r.version);
}

// Older clients request "...spec.v2@v1.0+protobuf". A response has a dot, because Go clients cannot
// parse the @.
std::string protobuf_type(Dialect dialect, char separator = '.') {
  return fmt::format("application/com.github.proto-openapi.spec.v{}{}v1.0+protobuf",
                     dialect == Dialect::v2 ? 2 : 3, separator);
}

std::string content_type(Dialect dialect, Encoding encoding) {
  return encoding == Encoding::json ? "application/json" : protobuf_type(dialect);
}

Result<Encoding> negotiate_encoding(Dialect dialect, const http::Request& request) {
  const std::string_view accept = request.headers.get("Accept");
  if (accept.empty()) return Encoding::json;
  for (const http::MediaRange& range : http::parse_accept(accept)) {
    if (range.type == protobuf_type(dialect) || range.type == protobuf_type(dialect, '@'))
      return Encoding::protobuf;
    if (range.type == "application/json" || range.type == "*/*" || range.type == "application/*")
      return Encoding::json;
  }
  return Error{
      Code::not_acceptable,
      "only the following media types are accepted: application/json, " + protobuf_type(dialect)};
}

http::Buffers encode_v3(const Value& document, Encoding encoding) {
  if (encoding == Encoding::json) return {api::to_json(document)};
  openapi::YamlCache cache;
  return openapi::to_protobuf(Dialect::v3, document, cache);
}

http::Response not_modified(const std::string& etag) {
  http::Response response;
  response.status = 304;
  response.headers.add("ETag", etag);
  return response;
}

}  // namespace

openapi::Contents OpenApi::contents_of(std::optional<std::string_view> path) {
  openapi::Contents out{.server_version = version_, .resources = catalog_.all()};
  std::erase_if(out.resources, [&](const api::ResourcePtr& r) {
    return aggregator_.remote(r->group, r->version) != nullptr;
  });
  out.endpoints = openapi::endpoints(out.resources);
  if (path) {
    std::erase_if(out.resources, [&](const api::ResourcePtr& r) { return path_of(*r) != *path; });
    std::erase_if(out.endpoints, [&](const openapi::Endpoint& e) { return e.path != *path; });
  }
  return out;
}

void OpenApi::add_crds(openapi::Contents& contents) const {
  for (const api::ResourcePtr& r : contents.resources) {
    if (store::ItemPtr crd = catalog_.definition_of(*r))
      contents.custom.emplace_back(r, std::move(crd));
  }
}

const std::string& OpenApi::digest() {
  const std::uint64_t inputs =
      catalog_.generation() + aggregator_.generation() + remote_.generation();
  if (std::exchange(generation_, inputs) == inputs) return digest_;
  compressed_.clear();
  std::string input = version_;
  for (const api::Type* type : api::types()) {
    input.append(type->name).append(type->description);
    for (const api::Field& f : type->fields) {
      input += fmt::format("{}{}{}{}{}{}", f.name, static_cast<int>(f.kind), int(f.required),
                           f.default_json, f.merge_key, f.description);
    }
  }
  for (const api::ResourcePtr& r : catalog_.all()) {
    input += fmt::format("{}{}", r->plural, r->verbs);
    for (const api::Subresource& s : r->subresources) input += s.name;
    if (r->custom) input += r->custom->spec_version;
  }
  for (const ApiServicePtr& other : aggregator_.remotes()) {
    input += other->name + remote_.openapi_hash(*other);
  }
  digest_ = pki::sha256_hex(input);
  return digest_;
}

http::Response OpenApi::index() {
  Value paths = Value::object();
  const auto add = [&](const std::string& path, const std::string& hash) {
    if (paths.has(path)) return;
    const std::string url = "/openapi/v3/" + path + "?hash=" + hash;
    paths.set(path, Value::object({{"serverRelativeURL", url}}));
  };
  const openapi::Contents all = contents_of(std::nullopt);
  for (const openapi::Endpoint& endpoint : all.endpoints) add(endpoint.path, digest());
  for (const api::ResourcePtr& r : all.resources) add(path_of(*r), digest());
  for (const ApiServicePtr& other : aggregator_.remotes()) {
    const std::string hash = remote_.openapi_hash(*other);
    if (!hash.empty()) add("apis/" + other->group + "/" + other->version, hash);
  }
  return http::Response::json(200, api::to_json(Value::object({{"paths", std::move(paths)}})));
}

Result<http::Buffer> OpenApi::compressed_document(const Key& key, openapi::Contents contents) {
  constexpr std::size_t kMaxCachedBytes = 1U << 20U;
  if (const auto it = compressed_.find(key); it != compressed_.end()) return it->second;
  const std::uint64_t generation = generation_;
  add_crds(contents);
  http::Buffer document;
  const auto build = [&] {
    document = http::gzip(encode_v3(openapi::v3_document(contents), key.second));
  };
  SKIFF_CHECK(offload(build, StepOutput::response));
  std::size_t bytes = document.size();
  for (const auto& [other, cached] : compressed_) bytes += cached.size();
  if (bytes > kMaxCachedBytes) compressed_.clear();
  if (generation == generation_ && document.size() <= kMaxCachedBytes) compressed_[key] = document;
  return document;
}

std::optional<http::Response> OpenApi::converted_document(std::string_view path,
                                                          Encoding encoding) {
  for (const ApiServicePtr& other : aggregator_.remotes()) {
    const auto text = remote_.only_openapi_v2(*other);
    if (!text || path != "apis/" + other->group + "/" + other->version) continue;
    http::Buffers body;
    const auto convert = [&]() -> Result<void> {
      SKIFF_TRY(const Value v2, api::parse_json(*text, {.max_bytes = text->size()}));
      body = encode_v3(openapi::to_v3(v2), encoding);
      return {};
    };
    const Result<void> done = offload(convert, StepOutput::response);
    if (done)
      return http::Response::make(200, content_type(Dialect::v3, encoding), std::move(body));
    return status_response(unavailable(fmt::format("failed to convert the OpenAPI v2 of {}: {}",
                                                   other->name, done.error().message)));
  }
  return std::nullopt;
}

std::optional<http::Response> OpenApi::group_document(const http::Request& request) {
  const std::string_view path = std::string_view(request.path).substr(sizeof("/openapi/v3/") - 1);
  const Result<Encoding> encoding = negotiate_encoding(Dialect::v3, request);
  if (!encoding) return status_response(encoding.error());
  openapi::Contents contents = contents_of(path);
  if (contents.resources.empty() && contents.endpoints.empty())
    return converted_document(path, *encoding);
  const std::string hash = digest(), etag = "\"" + hash + "\"";
  if (request.headers.get("If-None-Match") == etag) return not_modified(etag);
  const Result<http::Buffer> compressed =
      compressed_document({request.path, *encoding}, std::move(contents));
  if (!compressed) return status_response(compressed.error());
  http::Response response =
      http::Response::make(200, content_type(Dialect::v3, *encoding), {*compressed});
  if (http::accepts_gzip(request.headers)) {
    response.headers.add("Content-Encoding", "gzip");
  } else {
    const auto expand = [&] { response.body = {http::gunzip(compressed->bytes())}; };
    if (const auto done = offload(expand); !done) return status_response(done.error());
  }
  response.headers.add("Vary", "Accept, Accept-Encoding");
  response.headers.add("ETag", etag);
  if (request.query.get("hash") == hash) response.headers.add("Cache-Control", "public, immutable");
  return response;
}

http::Response OpenApi::merged_document(const http::Request& request, std::vector<Value> others) {
  const std::string etag = "\"" + digest() + "\"";
  if (request.headers.get("If-None-Match") == etag) return not_modified(etag);
  const Result<Encoding> encoding = negotiate_encoding(Dialect::v2, request);
  if (!encoding) return status_response(encoding.error());
  openapi::Contents contents = contents_of(std::nullopt);
  add_crds(contents);
  http::Buffers body;
  const auto build = [&] {
    body = openapi::encode_v2_document(std::move(contents), std::move(others), *encoding);
  };
  const Result<void> built = offload(build, StepOutput::response);
  if (!built) return status_response(built.error());
  http::Response response =
      http::Response::make(200, content_type(Dialect::v2, *encoding), std::move(body));
  response.headers.add("Vary", "Accept");
  response.headers.add("ETag", etag);
  return response;
}

std::optional<http::Response> OpenApi::make_response(const http::Request& request,
                                                     std::vector<Value> others) {
  const std::string_view path = request.path;
  if (path == "/openapi/v2") return merged_document(request, std::move(others));
  if (path == "/openapi/v3" || path == "/openapi/v3/") return index();
  if (path.starts_with("/openapi/v3/")) return group_document(request);
  return std::nullopt;
}

}  // namespace skiff::apiserver
