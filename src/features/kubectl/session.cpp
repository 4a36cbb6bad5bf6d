#include "skiff/features/kubectl/session.hpp"

#include <algorithm>
#include <filesystem>
#include <iostream>
#include <sstream>

#include "output.hpp"
#include "skiff/api/stored_json.hpp"
#include "skiff/api/views/meta.hpp"
#include "skiff/lib/base/files.hpp"
#include "skiff/lib/base/print.hpp"
#include "skiff/lib/base/text.hpp"
#include "skiff/program/cmdutil/connection.hpp"

namespace skiff::kubectl {
namespace {

namespace fs = std::filesystem;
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

Result<void> add_resources(const std::string& list, const std::string& name,
                           std::span<const Resource> discovered, std::vector<NamedResource>& out) {
  std::stringstream type_names(list.empty() ? "," : list);  // "" is one unknown type
  for (std::string type_name; std::getline(type_names, type_name, ',');) {
    if (type_name == "all") {
      for (const Resource& r : api::resources()) {
        const bool in_category = std::ranges::count(r.categories, "all") != 0;
        if (in_category && r.group == r.storage_group && r.version == r.storage_version) {
          out.push_back({&r, name});
        }
      }
      continue;
    }
    const Resource* r = resolve_type_name(type_name, discovered);
    if (r == nullptr) {
      return Error{
          Code::bad_request, "the server doesn't have a resource type \"" + type_name + "\"",
          std::make_shared<ErrorDetails>(ErrorDetails{.kind = type_name}), kUnknownResourceType};
    }
    out.push_back({r, name});
  }
  return {};
}

constexpr std::size_t kMaxManifestBytes = 256U << 20U;

Result<void> read_stream(const std::string& name, const std::string& text,
                         std::vector<Value>& out) {
  auto documents = api::parse_yaml_stream(text, {kMaxManifestBytes, api::kStoredLimits.max_depth});
  if (!documents) return annotate(documents.error(), "error parsing " + name);
  for (Value& d : *documents) {
    if (TypeMeta(d).kind() == "List") {
      for (const auto item : api::metav1::PartialObjectMetadataList(d).items()) {
        out.push_back(item.json());
      }
    } else {
      out.push_back(std::move(d));
    }
  }
  return {};
}

Result<void> read_manifest(const fs::path& path, std::vector<Value>& out) {
  const Result<std::string> text = files::read(path, kMaxManifestBytes);
  if (!text && text.error().code == Code::not_found) {
    return bad_request("the path \"" + path.string() + "\" does not exist");
  }
  if (!text) return text.error();
  return read_stream(path.string(), *text, out);
}

bool is_manifest(const fs::path& path) {
  const std::string e = path.extension();
  return e == ".yaml" || e == ".yml" || e == ".json";
}

Result<void> read_directory(const fs::path& path, bool recursive, std::vector<Value>& out) {
  std::vector<fs::path> files;
  std::error_code ec;
  for (const auto& entry : fs::directory_iterator(path, ec)) {
    if (entry.is_directory(ec)) {
      if (recursive) SKIFF_CHECK(read_directory(entry.path(), true, out));
    } else if (is_manifest(entry.path())) {
      files.push_back(entry.path());
    }
  }
  std::sort(files.begin(), files.end());
  for (const fs::path& file : files) SKIFF_CHECK(read_manifest(file, out));
  return {};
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
  client::Ref ref = ref_of(*named.resource, named.name);
  if (named.resource->namespaced && !named.ns.empty()) ref.ns = named.ns;
  return ref;
}

void Session::report_error(const Error& error) {
  print_err("{}\n", error_line(error));
  failed = true;
}

Task<Result<Value>> Session::get(std::string path, std::string accept) {
  return cmdutil::get_json(&client, std::move(path), std::move(accept));
}

TimePoint Session::deadline() const {
  return request.timeout > Duration::zero() ? env.clock->now() + request.timeout : TimePoint::max();
}

Result<std::vector<NamedResource>> parse_names(const std::vector<std::string>& arguments,
                                               std::span<const Resource> discovered) {
  std::vector<NamedResource> out;
  if (arguments.empty()) return out;
  const bool has_slash = arguments[0].find('/') != std::string::npos;
  if (has_slash) {
    for (const std::string& argument : arguments) {
      const std::size_t slash = argument.find('/');
      if (slash == std::string::npos || slash + 1 == argument.size()) {
        return bad_request(
            "there is no need to specify a resource type as a separate argument when passing "
            "arguments in resource/name form (e.g. 'kubectl get resource/<resource_name>' "
            "instead of 'kubectl get resource resource/<resource_name>'");
      }
      SKIFF_CHECK(
          add_resources(argument.substr(0, slash), argument.substr(slash + 1), discovered, out));
    }
    return out;
  }
  if (arguments.size() == 1) SKIFF_CHECK(add_resources(arguments[0], "", discovered, out));
  for (std::size_t i = 1; i < arguments.size(); ++i)
    SKIFF_CHECK(add_resources(arguments[0], arguments[i], discovered, out));
  return out;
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

Result<std::vector<Value>> read_manifests(const std::vector<std::string>& files, bool recursive) {
  std::vector<Value> out;
  for (const std::string& file : files) {
    std::error_code ec;
    if (file == "-") {
      std::stringstream text;
      text << std::cin.rdbuf();
      SKIFF_CHECK(read_stream("STDIN", text.str(), out));
    } else if (fs::is_directory(file, ec)) {
      SKIFF_CHECK(read_directory(file, recursive, out));
    } else {
      SKIFF_CHECK(read_manifest(file, out));
    }
  }
  if (out.empty()) return bad_request("no objects passed to apply");
  for (const Value& object : out) {
    if (TypeMeta(object).kind().empty())
      return bad_request("Object 'Kind' is missing in '" + api::to_json(object) + "'");
  }
  return out;
}

}  // namespace skiff::kubectl
