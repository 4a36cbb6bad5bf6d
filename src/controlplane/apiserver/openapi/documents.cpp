#include "openapi/documents.hpp"

#include <set>

#include "openapi/merge.hpp"
#include "openapi/protobuf.hpp"
#include "skiff/api/crd.hpp"

namespace skiff::apiserver::openapi {
namespace {

using api::Value;

Value info(const Contents& contents) {
  return Value::object({{"title", "Kubernetes"}, {"version", contents.server_version}});
}

Value security_schemes() {
  Value token = Value::object({{"description", "Bearer Token authentication"},
                               {"type", "apiKey"},
                               {"name", "authorization"},
                               {"in", "header"}});
  return Value::object({{"BearerToken", std::move(token)}});
}

Value paths_with_endpoints(Dialect dialect, std::span<const api::ResourcePtr> resources,
                           const std::vector<Endpoint>& endpoints) {
  Value out = paths(dialect, resources);
  for (const Endpoint& e : endpoints) out.set("/" + e.path + "/", path_item(dialect, e));
  return out;
}

Value built_in_definitions(Dialect dialect, const Contents& contents) {
  std::vector<const api::Type*> types;
  if (!contents.resources.empty()) types = types_of(contents.resources);
  for (const Endpoint& e : contents.endpoints) types.push_back(e.response);
  return definitions(dialect, types);
}

Value v2_part(const CustomResources::value_type& custom, Value definitions) {
  add_custom_definitions(Dialect::v2, {custom}, definitions);
  return Value::object(
      {{"paths", paths(Dialect::v2, {&custom.first, 1})}, {"definitions", std::move(definitions)}});
}

// A definition is named after its reversed group, so the kind Pod of the group core.api.k8s.io has
// the name of the built-in one.
bool has_name_in(const Value& definitions, const api::Resource& custom) {
  return definitions.has(custom.type->name) ||
         definitions.has(
             api::definition_name(custom.group, custom.version, custom.custom->list_kind));
}

// Encodes a v2 document from parts whose paths and definitions have different names.
class V2Encoder {
 public:
  explicit V2Encoder(Encoding encoding) : encoding_(encoding) {}

  void add(const Value& part) {
    if (encoding_ == Encoding::protobuf) {
      std::ranges::move(to_protobuf(Dialect::v2, part, yaml_), std::back_inserter(messages_));
    } else {
      add_members(paths_, part["paths"]);
      add_members(definitions_, part["definitions"]);
    }
  }

  // `header` has the other members of the document, and at least one.
  http::Buffers finish(const Value& header) && {
    if (encoding_ == Encoding::protobuf) {
      add(header);
      return std::move(messages_);
    }
    std::string start = api::to_json(header);
    start.back() = ',';
    http::Buffers out{start + R"("paths":{)"};
    std::ranges::move(paths_, std::back_inserter(out));
    out.emplace_back(std::string(R"(},"definitions":{)"));
    std::ranges::move(definitions_, std::back_inserter(out));
    out.emplace_back(std::string("}}"));
    return out;
  }

 private:
  static void add_members(http::Buffers& out, const Value& object) {
    if (object.empty()) return;
    std::string text = api::to_json(object);
    text.front() = ',';
    const std::size_t skipped = out.empty() ? 1 : 0;
    out.emplace_back(text.substr(skipped, text.size() - 1 - skipped));
  }

  Encoding encoding_;
  YamlCache yaml_;
  http::Buffers messages_, paths_, definitions_;
};

}  // namespace

Value v3_document(const Contents& contents) {
  Value schemas = built_in_definitions(Dialect::v3, contents);
  add_custom_definitions(Dialect::v3, contents.custom, schemas);
  Value doc = Value::object({{"openapi", "3.0.0"}, {"info", info(contents)}});
  doc.set("paths", paths_with_endpoints(Dialect::v3, contents.resources, contents.endpoints));
  if (!schemas.empty()) doc.member("components").set("schemas", std::move(schemas));
  doc.member("components").set("securitySchemes", security_schemes());
  return doc;
}

http::Buffers encode_v2_document(Contents contents, std::vector<Value> others, Encoding encoding) {
  V2Encoder encoder(encoding);
  // A path that is null in `base` has been encoded already.
  Value base =
      Value::object({{"paths", paths_with_endpoints(Dialect::v2, {}, contents.endpoints)}});
  for (const api::ResourcePtr& r : contents.resources) {
    if (r->custom) continue;
    const Value part = Value::object({{"paths", paths(Dialect::v2, {&r, 1})}});
    encoder.add(part);
    for (const api::Member& path : part["paths"].members()) base.member("paths").member(path.name);
  }
  base.set("definitions", built_in_definitions(Dialect::v2, contents));
  for (Value& other : others) merge(base, std::move(other));
  // These are merged like another server's, which renames them.
  std::erase_if(contents.custom, [&](const auto& custom) {
    if (!has_name_in(base["definitions"], *custom.first)) return false;
    merge(base, v2_part(custom, definitions(Dialect::v2, types_of({&custom.first, 1}))));
    return true;
  });
  std::set<std::string, std::less<>> taken;
  for (const api::Member& path : base["paths"].members()) taken.emplace(path.name);
  std::erase_if(base.member("paths").mutable_members(),
                [](const api::Member& path) { return path.value.is_null(); });
  encoder.add(std::exchange(base, Value()));
  for (const auto& custom : contents.custom) {
    Value part = v2_part(custom, Value::object());
    std::erase_if(part.member("paths").mutable_members(), [&](const api::Member& path) {
      return taken.contains(std::string_view(path.name));
    });
    encoder.add(part);
  }
  return std::move(encoder).finish(Value::object(
      {{"swagger", "2.0"}, {"info", info(contents)}, {"securityDefinitions", security_schemes()}}));
}

}  // namespace skiff::apiserver::openapi
