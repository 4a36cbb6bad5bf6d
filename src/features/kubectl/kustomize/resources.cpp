#include "kustomize/resources.hpp"

#include <algorithm>
#include <fstream>
#include <sstream>

#include "skiff/api/yaml.hpp"
#include "skiff/base/text.hpp"

namespace skiff::kubectl::kustomize {
namespace {

constexpr std::size_t kMaxFileBytes = 64U << 20U;

void collect_fields(Value& value, std::string_view path, bool create, std::vector<Value*>& out) {
  if (value.is_array()) {
    for (Value& item : value.mutable_items()) collect_fields(item, path, create, out);
    return;
  }
  if (!value.is_object() && !(create && value.is_null())) return;
  std::string_view name = next_token(path, '/');
  const bool is_list = name.ends_with("[]");
  if (is_list) name.remove_suffix(2);
  Value* field = create && !is_list ? &value.member(name) : value.find(name);
  if (field == nullptr || (is_list && !field->is_array())) return;
  if (path.empty()) {
    out.push_back(field);
  } else {
    collect_fields(*field, path, create, out);
  }
}

void add_document(Value document, std::vector<Value>& out) {
  if (document["kind"].as_string().ends_with("List") && document.has("items")) {
    for (const Value& item : document["items"].items()) add_document(item, out);
  } else if (!document.is_object() || !document.empty()) {
    out.push_back(std::move(document));
  }
}

}  // namespace

Id Id::of(const Value& object) {
  const std::string& api_version = object["apiVersion"].as_string();
  const std::size_t slash = api_version.find('/');
  return {slash == std::string::npos ? "" : api_version.substr(0, slash),
          api_version.substr(slash + 1), object["kind"].as_string(),
          object["metadata"]["name"].as_string(), object["metadata"]["namespace"].as_string()};
}

// Kustomize knows only the kinds of Kubernetes 1.21. The server ignores the namespace that newer
// cluster-scoped kinds get.
bool Id::cluster_scoped() const {
  if (group.empty()) return is_one_of(kind, "Namespace Node PersistentVolume ComponentStatus");
  return group.ends_with(".k8s.io") &&
         is_one_of(kind,
                   "APIService CertificateSigningRequest ClusterRole ClusterRoleBinding CSIDriver "
                   "CSINode CustomResourceDefinition IngressClass MutatingWebhookConfiguration "
                   "PriorityClass RuntimeClass StorageClass ValidatingWebhookConfiguration "
                   "VolumeAttachment");
}

std::string Id::scope() const { return cluster_scoped() ? "" : ns.empty() ? "default" : ns; }

std::string Id::text() const {
  return fmt::format("{}.{}{}{}/{}{}{}", kind, version, group.empty() ? "" : ".", group, name,
                     cluster_scoped() ? "" : ".", scope());
}

bool Item::had_id(const std::function<bool(const Id&)>& matches) const {
  return matches(id()) || std::ranges::any_of(previous, matches);
}

std::vector<Item*> find_by_id(Items& items, const Id& id) {
  const auto same = [&](const Id& other) {
    return other.name == id.name && other.text() == id.text();
  };
  std::vector<Item*> out;
  for (Item& item : items) {
    if (item.had_id(same)) out.push_back(&item);
  }
  return out;
}

Result<void> check_object(const Value& object) {
  const Id id = Id::of(object);
  if (id.kind.empty()) return bad_request("an object has no kind");
  if (id.name.empty()) return bad_request("a " + id.kind + " has no metadata.name");
  for (const char* field : {"labels", "annotations"}) {
    const Value& map = object["metadata"][field];
    if (map.is_null() || map.is_object()) continue;
    return bad_request(fmt::format("metadata.{} of {} is not a map", field, id.text()));
  }
  return {};
}

Result<Selector> Selector::from(const Value& target) {
  constexpr std::pair<const char*, std::string Id::*> kParts[] = {{"group", &Id::group},
                                                                  {"version", &Id::version},
                                                                  {"kind", &Id::kind},
                                                                  {"name", &Id::name},
                                                                  {"namespace", &Id::ns}};
  Selector out;
  for (const auto& [field, part] : kParts) {
    if (target[field].as_string().empty()) continue;
    SKIFF_TRY(auto pattern, compile("^(?:" + target[field].as_string() + ")$"));
    out.patterns_.emplace_back(part, std::move(pattern));
  }
  SKIFF_TRY(out.labels_, api::LabelSelector::parse(target["labelSelector"].as_string()));
  SKIFF_TRY(out.annotations_, api::LabelSelector::parse(target["annotationSelector"].as_string()));
  return out;
}

bool Selector::matches_id(const Item& item) const {
  Id ids[] = {item.id(), item.original_id()};
  for (Id& id : ids) id.ns = id.scope();
  return std::ranges::all_of(patterns_, [&](const auto& entry) {
    return entry.second->is_in(ids[0].*entry.first) || entry.second->is_in(ids[1].*entry.first);
  });
}

bool Selector::matches_labels(const Item& item) const {
  const Value& metadata = item.object["metadata"];
  return labels_.matches(metadata["labels"]) && annotations_.matches(metadata["annotations"]);
}

Result<std::string> Loader::read(const std::string& path) const {
  namespace fs = std::filesystem;
  std::error_code ec;
  const fs::path file = fs::canonical(root / path, ec);  // resolves symbolic links
  if (ec && (path.find("://") != std::string::npos || path.starts_with("git@") ||
             path.starts_with("github.com") || path.find("?ref=") != std::string::npos)) {
    return unsupported("the remote resource " + path);
  }
  if (ec) return bad_request("failed to read " + path + ": " + ec.message());
  if (root_only && *file.lexically_relative(root).begin() == "..") {
    return bad_request(
        fmt::format("security; file '{}' is not in or below '{}'", file.string(), root.string()));
  }
  if (!fs::is_regular_file(file, ec)) return bad_request(path + " is not a regular file");
  if (fs::file_size(file, ec) > kMaxFileBytes) return bad_request(path + " is larger than 64 MiB");
  std::ifstream in(file, std::ios::binary);
  if (!in) return bad_request(errno_error(errno, "failed to read " + path).message);
  std::ostringstream text;
  text << in.rdbuf();
  return text.str();
}

Error unsupported(std::string_view what) {
  return bad_request(fmt::format("skiff kubectl does not support {}; use the full kubectl", what));
}

Result<std::shared_ptr<const api::Regex>> compile(const std::string& pattern) {
  auto regex = api::Regex::cached(pattern, api::RegexUse::expression);
  if (regex->get() == nullptr) return bad_request(regex->error());
  return regex;
}

bool is_one_of(std::string_view word, std::string_view words) {
  while (!words.empty()) {
    if (next_token(words, ' ') == word) return true;
  }
  return false;
}

Result<std::vector<Value>> parse_documents(std::string_view text) {
  SKIFF_TRY(auto documents, api::parse_yaml12_stream(text, {kMaxFileBytes, 200}));
  std::vector<Value> out;
  for (Value& document : documents) add_document(std::move(document), out);
  return out;
}

std::string scalar_text(const Value& value) {
  return value.is_string() ? value.as_string() : api::to_json(value);
}

std::vector<Value*> fields_at(Value& object, std::string_view path, bool create) {
  std::vector<Value*> out;
  collect_fields(object, path, create, out);
  return out;
}

}  // namespace skiff::kubectl::kustomize
