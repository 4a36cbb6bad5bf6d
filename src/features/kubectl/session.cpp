#include "skiff/features/kubectl/session.hpp"

#include <algorithm>
#include <sstream>

#include "output.hpp"
#include "skiff/api/stored_json.hpp"
#include "skiff/api/views/meta.hpp"
#include "skiff/lib/base/print.hpp"
#include "skiff/lib/base/text.hpp"
#include "skiff/program/cmdutil/connection.hpp"

namespace skiff::kubectl {
namespace {

using api::Resource;
using api::Value;
using api::metav1::TypeMeta;

// Whether `type_name` ("po", "pods", "Deployment", "deployments.apps", "deployments.v1.apps") means
// this resource.
bool matches_type_name(const Resource& r, const std::string& type_name) {
  const std::size_t dot = type_name.find('.');
  const std::string name = lower(type_name.substr(0, dot));
  if (name.empty()) return false;  // a kind may have no singular name
  if (dot != std::string::npos) {
    const std::string qualifier = type_name.substr(dot + 1);
    const std::string version_and_group = std::string(r.version) + "." + std::string(r.group);
    if (qualifier != r.group && qualifier != version_and_group && qualifier != r.version)
      return false;
  }
  return name == r.plural || name == r.singular || name == lower(r.kind) ||
         std::ranges::count(r.short_names, name) != 0;
}

const Resource* resolve_type_name(const std::string& type_name,
                                  std::span<const Resource> discovered) {
  const Resource* found = nullptr;
  for (const Resource& r : api::resources()) {
    if (!matches_type_name(r, type_name)) continue;
    // If two groups serve one kind, prefer its storage group.
    if (found == nullptr || (r.group == r.storage_group && r.version == r.storage_version &&
                             found->group != found->storage_group)) {
      found = &r;
    }
  }
  if (found != nullptr) return found;
  for (const Resource& r : discovered) {
    if (matches_type_name(r, type_name)) return &r;
  }
  return nullptr;
}

// A list of types and categories, such as "po,svc" or "all". Each type appears once.
Result<std::vector<const Resource*>> resolve_types(const std::string& list,
                                                   std::span<const Resource> discovered) {
  std::vector<const Resource*> out;
  const auto add = [&](const Resource& r) {
    const auto is_same = [&](const Resource* other) { return other->is(r.group, r.plural); };
    if (std::ranges::none_of(out, is_same)) out.push_back(&r);
  };
  std::stringstream type_names(list + ",");  // "" is one unknown type
  for (std::string type_name; std::getline(type_names, type_name, ',');) {
    if (const Resource* r = resolve_type_name(type_name, discovered)) {
      add(*r);
      continue;
    }
    bool is_category = false;
    for (const std::span<const Resource> resources : {api::resources(), discovered}) {
      for (const Resource& r : resources) {
        if (std::ranges::count(r.categories, type_name) == 0) continue;
        if (r.group != r.storage_group || r.version != r.storage_version) continue;
        is_category = true;
        add(r);
      }
    }
    if (is_category) continue;
    return Error{Code::bad_request, "the server doesn't have a resource type \"" + type_name + "\"",
                 std::make_shared<ErrorDetails>(ErrorDetails{.kind = type_name}),
                 kUnknownResourceType};
  }
  return out;
}

}  // namespace

Session::Session(Env e, client::ClusterAccess access, Request r)
    : env(e), client(e, access, "kubectl"), request(std::move(r)) {
  ns = request.ns.empty() ? access.ns : request.ns;
  if (ns.empty()) ns = "default";
}

client::Ref Session::ref_of(const Resource& r, std::string name) const {
  client::Ref ref{std::string(r.group), std::string(r.version), std::string(r.plural)};
  if (r.namespaced && !request.all_namespaces) ref.ns = ns;
  ref.name = std::move(name);
  return ref;
}

client::Ref Session::ref_of(const NamedResource& named) const {
  client::Ref ref = ref_of(*named.resource, named.name.value_or(""));
  if (named.resource->namespaced && !named.ns.empty()) ref.ns = named.ns;
  return ref;
}

void Session::report_error(const Error& error) {
  print_err("{}\n", error_line(error));
  failed = true;
}

bool Session::check(const ResultBase& result) {
  if (!result) report_error(result.error());
  return result.has_value();
}

void Session::warn(const std::string& text) {
  if (warnings_.insert(text).second) print_err("Warning: {}\n", text);
}

Task<Result<Value>> Session::get(std::string path, std::string accept) {
  http::ClientRequest get{.url = std::move(path), .max_body = api::kMaxListBytes};
  get.headers.add("Accept", std::move(accept));
  const auto response = co_await client.request(std::move(get));
  if (response) print_warnings(*this, response->headers);
  co_return cmdutil::json_of(response);
}

void print_warnings(Session& s, const http::Headers& headers) {
  for (const std::string_view header : headers.all("Warning")) {  // 299 - "text"
    const auto text = api::parse_json(header.substr(std::min(header.find('"'), header.size())));
    if (text) s.warn(text->as_string());
  }
}

TimePoint Session::deadline() const {
  return request.timeout > Duration::zero() ? env.clock->now() + request.timeout : TimePoint::max();
}

Result<std::vector<NamedResource>> parse_names(const std::vector<std::string>& arguments,
                                               std::span<const Resource> discovered) {
  std::vector<NamedResource> out;
  if (arguments.empty()) return out;
  const auto has_slash = [](const std::string& a) { return a.find('/') != std::string::npos; };
  if (std::ranges::none_of(arguments, has_slash)) {
    SKIFF_TRY(const auto types, resolve_types(arguments[0], discovered));
    if (arguments.size() > 1 && types.size() > split(arguments[0], ',').size()) {
      return bad_request("a name cannot be combined with a category of types");
    }
    for (const Resource* type : types) {
      if (arguments.size() == 1) out.push_back({type, std::nullopt});
      for (const std::string& name : std::span(arguments).subspan(1)) {
        SKIFF_CHECK(check_object_name(name));
        out.push_back({type, name});
      }
    }
    return out;
  }
  for (const std::string& argument : arguments) {
    if (!has_slash(argument)) {
      return bad_request(
          "there is no need to specify a resource type as a separate argument when passing "
          "arguments in resource/name form (e.g. 'kubectl get resource/<resource_name>' "
          "instead of 'kubectl get resource resource/<resource_name>'");
    }
    std::string_view name = argument;
    SKIFF_TRY(const auto types, resolve_types(std::string(next_token(name, '/')), discovered));
    if (types.size() != 1) return bad_request("expected a single type in \"" + argument + "\"");
    SKIFF_CHECK(check_object_name(name));
    out.push_back({types[0], std::string(name)});
  }
  return out;
}

Result<void> check_object_name(std::string_view name) {
  if (name.empty()) return bad_request("resource name may not be empty");
  if (name != "." && name != ".." && name.find_first_of("/%") == name.npos) return {};
  return bad_request(fmt::format("invalid resource name \"{}\"", name));
}

std::string display_name(const Resource& r, std::string_view name) {
  std::string out = r.singular.empty() ? lower(r.kind) : std::string(r.singular);
  if (!r.group.empty()) out += "." + std::string(r.group);
  return out + "/" + std::string(name);
}

const Resource* resource_of(const Session& s, const Value& object) {
  const auto gv = api::GroupVersion::parse(TypeMeta(object).api_version());
  if (!gv) return nullptr;
  const auto& kind = TypeMeta(object).kind();
  for (const Resource& r : s.discovered_resources) {
    if (r.group == gv->group && r.version == gv->version && r.kind == kind) return &r;
  }
  return api::find_kind(gv->group, gv->version, kind);
}

}  // namespace skiff::kubectl
