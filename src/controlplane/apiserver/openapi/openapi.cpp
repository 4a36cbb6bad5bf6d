#include "openapi/openapi.hpp"

#include "common/status.hpp"
#include "openapi/convert.hpp"
#include "openapi/merge.hpp"
#include "openapi/protobuf.hpp"
#include "openapi/schema.hpp"
#include "serializer/negotiation.hpp"
#include "skiff/api/crd.hpp"
#include "skiff/lib/base/offload.hpp"
#include "skiff/lib/http/gzip.hpp"
#include "skiff/lib/pki/keys.hpp"

namespace skiff::apiserver {
namespace {

using api::Value;
using openapi::Dialect;

// Clients request "...spec.v2@v1.0+protobuf". The response uses a dot, because Go clients cannot
// parse the @.
constexpr std::string_view kProtobufV2 = "application/com.github.proto-openapi.spec.v2";
constexpr std::string_view kProtobufResponse =
    "application/com.github.proto-openapi.spec.v2.v1.0+protobuf";

std::string path_of(const api::Resource& r) {
  return (r.group.empty() ? "api/" : "apis/" + std::string(r.group) + "/") + std::string(r.version);
}

Value info(const std::string& version) {
  return Value::object({{"title", "Kubernetes"}, {"version", version}});
}

Value bearer_token() {
  return Value::object({{"description", "Bearer Token authentication"},
                        {"type", "apiKey"},
                        {"name", "authorization"},
                        {"in", "header"}});
}

// Returns the negotiated content type, or "" if none is acceptable.
std::string_view response_type(const http::Request& request) {
  const std::string_view accept = request.headers.get("Accept");
  if (accept.empty()) return "application/json";
  for (const http::MediaRange& range : http::parse_accept(accept)) {
    if (range.type.starts_with(kProtobufV2)) return kProtobufResponse;
    if (range.type == "application/json" || range.type == "*/*" || range.type == "application/*") {
      return "application/json";
    }
  }
  return "";
}

openapi::CustomResources with_crds(const registry::Catalog& catalog,
                                   const std::vector<api::ResourcePtr>& resources) {
  openapi::CustomResources out;
  for (const api::ResourcePtr& r : resources) {
    if (store::ItemPtr crd = catalog.definition_of(*r)) out.emplace_back(r, std::move(crd));
  }
  return out;
}

std::string v3_document(const std::vector<api::ResourcePtr>& resources,
                        const openapi::CustomResources& custom, const std::string& version) {
  Value doc = Value::object({{"openapi", "3.0.0"}, {"info", info(version)}});
  doc.set("paths", openapi::paths(Dialect::v3, resources));
  Value schemas = openapi::definitions(Dialect::v3, openapi::types_of(resources));
  openapi::add_custom_definitions(Dialect::v3, custom, schemas);
  Value components = Value::object({{"schemas", std::move(schemas)}});
  components.set("securitySchemes", Value::object({{"BearerToken", bearer_token()}}));
  doc.set("components", std::move(components));
  return api::to_json(doc);
}

Value v2_part(const std::vector<api::ResourcePtr>& resources,
              const openapi::CustomResources& custom, const std::string& version) {
  Value doc = Value::object({{"swagger", "2.0"}, {"info", info(version)}});
  doc.set("paths", openapi::paths(Dialect::v2, resources));
  Value schemas = openapi::definitions(Dialect::v2, openapi::types_of(resources));
  openapi::add_custom_definitions(Dialect::v2, custom, schemas);
  doc.set("definitions", std::move(schemas));
  return doc;
}

// A definition is named after its reversed group, so the kind Pod of the group core.api.k8s.io has
// the name of the built-in one.
bool has_built_in_name(const api::Resource& custom) {
  return api::find_type(custom.type->name) != nullptr ||
         api::find_type(api::definition_name(custom.group, custom.version,
                                             custom.custom->list_kind)) != nullptr;
}

Value v2_document(std::vector<api::ResourcePtr> resources, openapi::CustomResources custom,
                  const std::string& version, std::vector<Value> others) {
  // These are merged like another server's, which renames them.
  std::vector<Value> conflicting;
  for (const auto& entry : custom) {
    if (has_built_in_name(*entry.first))
      conflicting.push_back(v2_part({entry.first}, {entry}, version));
  }
  std::erase_if(resources, [](const auto& r) { return r->custom && has_built_in_name(*r); });
  std::erase_if(custom, [](const auto& entry) { return has_built_in_name(*entry.first); });
  Value doc = v2_part(resources, custom, version);
  for (Value& part : conflicting) openapi::merge(doc, std::move(part));
  for (Value& other : others) openapi::merge(doc, std::move(other));
  doc.set("securityDefinitions", Value::object({{"BearerToken", bearer_token()}}));
  return doc;
}

http::Response not_modified(const std::string& etag) {
  http::Response response;
  response.status = 304;
  response.headers.add("ETag", etag);
  return response;
}

}  // namespace

std::vector<api::ResourcePtr> OpenApi::resources_below(std::string_view path) {
  std::vector<api::ResourcePtr> out = catalog_.all();
  std::erase_if(out, [&](const api::ResourcePtr& r) {
    const bool is_remote = aggregator_.remote(r->group, r->version) != nullptr;
    return is_remote || (!path.empty() && path_of(*r) != path);
  });
  return out;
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
  for (const api::ResourcePtr& r : resources_below("")) add(path_of(*r), digest());
  for (const ApiServicePtr& other : aggregator_.remotes()) {
    const std::string hash = remote_.openapi_hash(*other);
    if (!hash.empty()) add("apis/" + other->group + "/" + other->version, hash);
  }
  return http::Response::json(200, api::to_json(Value::object({{"paths", std::move(paths)}})));
}

Result<http::Buffer> OpenApi::compressed_document(const std::string& path,
                                                  const std::vector<api::ResourcePtr>& resources) {
  constexpr std::size_t kMaxCachedBytes = 1U << 20U;
  if (const auto it = compressed_.find(path); it != compressed_.end()) return it->second;
  const std::uint64_t generation = generation_;
  const auto custom = with_crds(catalog_, resources);
  http::Buffer document;
  SKIFF_CHECK(offload([&] { document = http::gzip({v3_document(resources, custom, version_)}); },
                      StepOutput::response));
  std::size_t bytes = document.size();
  for (const auto& [other, cached] : compressed_) bytes += cached.size();
  if (bytes > kMaxCachedBytes) compressed_.clear();
  if (generation == generation_ && document.size() <= kMaxCachedBytes) compressed_[path] = document;
  return document;
}

std::optional<http::Response> OpenApi::converted_document(std::string_view path) {
  for (const ApiServicePtr& other : aggregator_.remotes()) {
    const auto text = remote_.only_openapi_v2(*other);
    if (!text || path != "apis/" + other->group + "/" + other->version) continue;
    std::string body;
    const auto convert = [&]() -> Result<void> {
      SKIFF_TRY(const Value v2, api::parse_json(*text, {.max_bytes = text->size()}));
      body = api::to_json(openapi::to_v3(v2));
      return {};
    };
    const Result<void> done = offload(convert, StepOutput::response);
    if (done) return http::Response::json(200, std::move(body));
    return status_response(unavailable(fmt::format("failed to convert the OpenAPI v2 of {}: {}",
                                                   other->name, done.error().message)));
  }
  return std::nullopt;
}

std::optional<http::Response> OpenApi::group_document(const http::Request& request) {
  const std::string_view path = std::string_view(request.path).substr(sizeof("/openapi/v3/") - 1);
  const auto resources = resources_below(path);
  if (resources.empty()) return converted_document(path);
  const std::string hash = digest(), etag = "\"" + hash + "\"";
  if (request.headers.get("If-None-Match") == etag) return not_modified(etag);
  const Result<http::Buffer> compressed = compressed_document(request.path, resources);
  if (!compressed) return status_response(compressed.error());
  http::Response response = http::Response::make(200, "application/json", {*compressed});
  if (http::accepts_gzip(request.headers)) {
    response.headers.add("Content-Encoding", "gzip");
  } else {
    const auto expand = [&] { response.body = {http::gunzip(compressed->bytes())}; };
    if (const auto done = offload(expand); !done) return status_response(done.error());
  }
  response.headers.add("Vary", "Accept-Encoding");
  response.headers.add("ETag", etag);
  if (request.query.get("hash") == hash) response.headers.add("Cache-Control", "public, immutable");
  return response;
}

http::Response OpenApi::merged_document(const http::Request& request, std::vector<Value> others) {
  const std::string etag = "\"" + digest() + "\"";
  if (request.headers.get("If-None-Match") == etag) return not_modified(etag);
  const std::string_view type = response_type(request);
  if (type.empty()) {
    return status_response(
        {Code::not_acceptable, "only the following media types are accepted: application/json, " +
                                   std::string(kProtobufV2) + "@v1.0+protobuf"});
  }
  const auto resources = resources_below("");
  const auto custom = with_crds(catalog_, resources);
  http::Buffers body;
  const auto build = [&] {
    const Value doc = v2_document(resources, custom, version_, std::move(others));
    body =
        type == "application/json" ? http::Buffers{api::to_json(doc)} : openapi::to_protobuf(doc);
  };
  const Result<void> built = offload(build, StepOutput::response);
  if (!built) return status_response(built.error());
  http::Response response = http::Response::make(200, type, std::move(body));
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
