#include "common/json_body.hpp"

#include "skiff/api/request_text.hpp"
#include "skiff/api/utf8.hpp"

namespace skiff::apiserver {

const api::Type* body_type(const RequestInfo& info) {
  if (info.verb == "delete" || info.verb == "deletecollection")
    return api::find_type("io.k8s.apimachinery.pkg.apis.meta.v1.DeleteOptions");
  if (info.verb != "create" && info.verb != "update") return nullptr;
  if (info.subresource == "scale") return api::find_type("io.k8s.api.autoscaling.v1.Scale");
  const api::Resource* resource = api::find_resource(info.group, info.version, info.resource);
  if (!resource) return nullptr;
  const api::Subresource* sub = resource->subresource(info.subresource);
  return sub && sub->type ? sub->type : resource->type;
}

Result<api::Value> parse_json_body(std::string_view body, const api::Type* type,
                                   std::vector<std::string>* duplicates) {
  auto parsed = api::parse_json(body, {}, duplicates);
  if (parsed && type && !duplicates->empty()) return api::merge_repeated_keys(*type, body);
  if (parsed || parsed.error().code != Code::bad_request || api::is_utf8(body)) return parsed;
  duplicates->clear();
  return parse_json_body(api::replace_invalid_utf8(body), type, duplicates);
}

}  // namespace skiff::apiserver
