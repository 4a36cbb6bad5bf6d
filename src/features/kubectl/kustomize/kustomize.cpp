// Loads kustomizations recursively, and runs the steps of the build in order.
#include "kustomize/kustomize.hpp"

#include <algorithm>
#include <set>

#include "kustomize/resources.hpp"
#include "skiff/base/budget.hpp"
#include "skiff/base/text.hpp"

namespace skiff::kubectl::kustomize {
namespace {

namespace fs = std::filesystem;

constexpr std::size_t kMaxKustomizations = 10'000;
constexpr std::size_t kMaxDepth = 100;
constexpr std::size_t kMaxItems = 100'000;

// Every field of a kustomization, with an example of its type. The key "*" stands for any key, and
// null marks what is not supported.
constexpr std::string_view kSchema = R"(
apiVersion: ""
kind: ""
metadata: {name: "", namespace: "", labels: &map {"*": ""}, annotations: *map}
resources: [""]
bases: [""]
components: [""]
namespace: ""
namePrefix: ""
nameSuffix: ""
commonLabels: *map
commonAnnotations: *map
labels: [{pairs: *map, includeSelectors: true, includeTemplates: true, fields: null}]
images: [{name: "", newName: "", newTag: "", digest: "", tagSuffix: null}]
replicas: [{name: "", count: 0}]
patches: &patches
- path: ""
  patch: ""
  options: {allowNameChange: true, allowKindChange: true}
  target: &selector
    <<: &id {group: "", version: "", kind: "", name: "", namespace: ""}
    labelSelector: ""
    annotationSelector: ""
patchesJson6902: *patches
patchesStrategicMerge: [""]
generatorOptions: &options
  {labels: *map, annotations: *map, disableNameSuffixHash: true, immutable: true}
configMapGenerator:
- &generator {name: "", namespace: "", behavior: "", literals: [""], files: [""], envs: [""],
              env: "", options: *options}
secretGenerator: [{<<: *generator, type: ""}]
replacements:
- path: ""
  sourceValue: ""
  source: {<<: *id, fieldPath: "", options: &parts {delimiter: "", index: 0, create: true}}
  targets: [{select: *selector, reject: [*selector], fieldPaths: [""], options: *parts}]
sortOptions: {order: "", legacySortOptions: null}
<<: {buildMetadata, configurations, crds, generators, helmChartInflationGenerator, helmCharts,
     helmGlobals, imageTags, openapi, transformers, validators, vars}
)";

const Value& schema() {
  static const Value parsed = api::parse_yaml(kSchema).value();
  return parsed;
}

Result<void> check_shape(const Value& value, const Value& shape, const std::string& path) {
  if (value.is_null() || (shape.is_null() && value.is_array() && value.empty())) return {};
  if (shape.is_null()) return unsupported("the field " + path);
  if (value.type() != shape.type()) {
    return bad_request(fmt::format("{} must be {}", path.empty() ? "the document" : path,
                                   shape.is_string()  ? "a string; put it in quotes"
                                   : shape.is_array() ? "a list"
                                   : shape.is_bool()  ? "true or false"
                                   : shape.is_int()   ? "an integer"
                                                      : "a map"));
  }
  for (const Value& item : value.items()) SKIFF_CHECK(check_shape(item, shape.items()[0], path));
  for (const auto& [name, member] : value.members()) {
    const std::string below = path + (path.empty() ? "" : ".") + std::string(name);
    const Value* expected = shape.has("*") ? shape.find("*") : shape.find(name);
    if (expected == nullptr) return bad_request("unknown field \"" + below + "\"");
    SKIFF_CHECK(check_shape(member, *expected, below));
  }
  return {};
}

Result<Value> load_kustomization(const Loader& loader, bool is_component) {
  std::vector<std::string> names = {"kustomization.yaml", "kustomization.yml", "Kustomization"};
  std::error_code ec;
  std::erase_if(names, [&](const auto& name) { return !fs::exists(loader.root / name, ec); });
  if (names.size() > 1) return bad_request("found multiple kustomization files");
  if (names.empty()) {
    return bad_request(
        "unable to find one of 'kustomization.yaml', 'kustomization.yml' or 'Kustomization'");
  }
  SKIFF_TRY(const std::string text, loader.read(names[0]));
  SKIFF_TRY(Value k, api::parse_yaml(text));
  SKIFF_CHECK(check_shape(k, schema(), ""));
  if (std::ranges::all_of(k.members(), [](const api::Member& m) {
        return m.value.is_null() || is_one_of(m.name, "apiVersion kind");
      })) {
    return bad_request(names[0] + " is empty");
  }
  const std::string_view kind = k["kind"].as_string_or("Kustomization");
  if (is_component ? kind != "Component" : !is_one_of(kind, "Kustomization Component")) {
    return bad_request(fmt::format("expected kind {}, but got {}",
                                   is_component ? "Component" : "Kustomization", kind));
  }
  const std::string_view version =
      kind == "Component" ? "kustomize.config.k8s.io/v1alpha1" : "kustomize.config.k8s.io/v1beta1";
  if (k["apiVersion"].as_string_or(version) != version) {
    return bad_request(fmt::format("apiVersion for {} should be {}", kind, version));
  }
  if (!is_one_of(k["sortOptions"]["order"].as_string_or("legacy"), "legacy fifo")) {
    return bad_request("sortOptions.order must be legacy or fifo");
  }
  return k;
}

Result<void> check_items(const Items& items) {
  if (items.size() > kMaxItems) return bad_request("there are too many objects");
  std::set<std::string> seen;
  for (const Item& item : items) {
    const std::string id = item.id().text();
    if (!seen.insert(id).second) return bad_request("there is more than one " + id);
  }
  return {};
}

class Builder {
 public:
  explicit Builder(bool root_only) : root_only_(root_only) {}

  // Adds the kustomization in `directory` to `items`, transforms all of them, and returns it.
  Result<Value> add(const fs::path& directory, bool is_component, Items& items) {
    std::error_code ec;
    const Loader loader{fs::canonical(directory, ec), root_only_};
    if (ec || !fs::is_directory(loader.root, ec)) {
      return bad_request("'" + directory.string() + "' is not a directory");
    }
    for (const fs::path& root : roots_) {
      if (*root.lexically_relative(loader.root).begin() == "..") continue;
      return bad_request(fmt::format("cycle detected: '{}' is or contains '{}', which refers to it",
                                     loader.root.string(), root.string()));
    }
    if (roots_.size() >= kMaxDepth || !loaded_.spend(1)) {
      return bad_request("there are too many kustomizations");
    }
    roots_.push_back(loader.root);  // after a failure, it stays for the message
    SKIFF_TRY(Value k, load_kustomization(loader, is_component));
    if (!is_component && roots_.size() > 1 && k["kind"].as_string() == "Component") {
      return bad_request("it is a Component; list it under components instead of resources");
    }
    for (const char* list : {"resources", "bases"}) {
      for (const Value& path : k[list].items()) {
        SKIFF_CHECK(add_resource(loader, path.as_string(), items));
      }
    }
    SKIFF_CHECK(check_items(items));
    SKIFF_CHECK(run_generators(k, loader, items));
    for (const Value& path : k["components"].items()) {
      SKIFF_CHECK(add_directory(loader, path.as_string(), true, items));
    }
    SKIFF_CHECK(run_transformers(k, loader, items));
    SKIFF_CHECK(check_items(items));
    roots_.pop_back();
    return k;
  }

  // Names the kustomization that failed.
  Error explain(const Error& error) const {
    if (roots_.empty()) return bad_request(error.message);
    return bad_request("failed to build " + roots_.back().string() + ": " + error.message);
  }

 private:
  Result<Value> add_directory(const Loader& loader, const std::string& path, bool is_component,
                              Items& items) {
    std::error_code ec;
    if (!fs::exists(loader.root / path, ec)) SKIFF_CHECK(loader.read(path));
    if (path.starts_with('/')) return bad_request("the directory " + path + " must be relative");
    return add(loader.root / path, is_component, items);
  }

  Result<void> add_resource(const Loader& loader, const std::string& path, Items& items) {
    if (std::error_code ec; fs::is_directory(loader.root / path, ec)) {
      Items base;
      SKIFF_CHECK(add_directory(loader, path, false, base));
      std::ranges::move(base, std::back_inserter(items));
      return {};
    }
    SKIFF_TRY(const std::string text, loader.read(path));
    auto objects = parse_documents(text);
    if (!objects) return annotate(objects.error(), path);
    for (Value& object : *objects) {
      if (const auto valid = check_object(object); !valid) return annotate(valid.error(), path);
      items.push_back({std::move(object)});
    }
    return {};
  }

  bool root_only_;
  std::vector<fs::path> roots_;  // the kustomizations that are being built, outermost first
  Budget loaded_{kMaxKustomizations};
};

// Objects that others depend on come first, and webhooks last.
auto sort_key(const Id& id) {
  static const auto kFirst = split(
      "Namespace ResourceQuota StorageClass CustomResourceDefinition ServiceAccount "
      "PodSecurityPolicy Role ClusterRole RoleBinding ClusterRoleBinding ConfigMap Secret "
      "Endpoints Service LimitRange PriorityClass PersistentVolume PersistentVolumeClaim "
      "Deployment StatefulSet CronJob PodDisruptionBudget",
      ' ');
  const auto rank = std::ranges::find(kFirst, id.kind) - kFirst.begin() +
                    (id.kind == "MutatingWebhookConfiguration"     ? 1
                     : id.kind == "ValidatingWebhookConfiguration" ? 2
                                                                   : 0);
  const auto or_last = [](const std::string& part) { return part.empty() ? "~" : part; };
  return std::tuple(rank, or_last(id.group) + "_" + or_last(id.version) + "_" + id.kind,
                    or_last(id.ns) + "|" + id.name);
}

Result<std::vector<Value>> finish(Items items, bool sorted) {
  for (Item& item : items) {
    if (item.needs_hash) append_hash(item);
  }
  SKIFF_CHECK(update_references(items));
  if (sorted) std::ranges::sort(items, {}, [](const Item& item) { return sort_key(item.id()); });
  std::vector<Value> out;
  for (Item& item : items) {
    Value& metadata = item.object.member("metadata");
    for (auto& [name, value] : metadata.member("annotations").mutable_members()) {
      value = scalar_text(value);
    }
    const Value* local = metadata["annotations"].find("config.kubernetes.io/local-config");
    if (local != nullptr && local->as_string() != "false") continue;
    if (metadata["annotations"].empty()) metadata.erase("annotations");
    out.push_back(std::move(item.object));
  }
  return out;
}

}  // namespace

Result<void> check_replacement(const Value& replacement) {
  return check_shape(replacement, schema()["replacements"].items()[0], "replacements");
}

Result<std::vector<Value>> build(const std::string& directory, bool root_only) {
  if (std::error_code ec; !fs::exists(directory, ec))
    SKIFF_CHECK(Loader{".", false}.read(directory));
  Builder builder(root_only);
  Items items;
  const auto k = builder.add(directory, false, items);
  if (!k) return builder.explain(k.error());
  return finish(std::move(items), (*k)["sortOptions"]["order"].as_string() != "fifo");
}

}  // namespace skiff::kubectl::kustomize
