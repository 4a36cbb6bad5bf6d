// The objects of a kustomization while it is built, and the steps of the build.
#pragma once

#include <filesystem>
#include <functional>
#include <optional>
#include <string>
#include <vector>

#include "skiff/api/regex.hpp"
#include "skiff/api/selector.hpp"
#include "skiff/api/value.hpp"

namespace skiff::kubectl::kustomize {

using api::Value;

struct Id {
  std::string group;
  std::string version;
  std::string kind;
  std::string name;
  std::string ns;

  static Id of(const Value& object);
  // The build is offline, so custom resources count as namespaced.
  bool cluster_scoped() const;
  // The namespace, which defaults to "default"; "" if cluster-scoped.
  std::string scope() const;
  // "Deployment.v1.apps/web.default". Equal for the IDs of one object.
  std::string text() const;
};

struct Item {
  Value object;
  std::vector<Id> previous = {};  // the IDs before each renaming; references may use any of them
  std::vector<std::string> prefixes = {};
  std::vector<std::string> suffixes = {};
  bool needs_hash = false;

  Id id() const { return Id::of(object); }
  Id original_id() const { return previous.empty() ? id() : previous.front(); }
  void remember_id() { previous.push_back(id()); }
  bool had_id(const std::function<bool(const Id&)>& matches) const;  // now or previously
  void set_name(std::string name) { object.member("metadata").set("name", std::move(name)); }
};
using Items = std::vector<Item>;

// The items that have or had `id`.
std::vector<Item*> find_by_id(Items& items, const Id& id);
// Fails unless `object` has a kind and a name, and its labels and annotations are maps.
Result<void> check_object(const Value& object);

// The `target` of a patch or replacement: regular expressions for the ID, and label selectors.
class Selector {
 public:
  static Result<Selector> from(const Value& target);
  bool has_id() const { return !patterns_.empty(); }
  bool has_labels() const { return !labels_.empty() || !annotations_.empty(); }
  bool matches_id(const Item& item) const;
  bool matches_labels(const Item& item) const;
  bool matches(const Item& item) const { return matches_id(item) && matches_labels(item); }

 private:
  std::vector<std::pair<std::string Id::*, std::shared_ptr<const api::Regex>>> patterns_;
  api::LabelSelector labels_;
  api::LabelSelector annotations_;
};

// Reads the files of one kustomization.
struct Loader {
  std::filesystem::path root;  // canonical
  bool root_only = true;

  Result<std::string> read(const std::string& path) const;
};

Error unsupported(std::string_view what);
Result<std::shared_ptr<const api::Regex>> compile(const std::string& pattern);
// Whether `word` is one of the space-separated `words`.
bool is_one_of(std::string_view word, std::string_view words);
// The documents of a YAML stream, with the items of lists in place of the lists.
Result<std::vector<Value>> parse_documents(std::string_view text);
// A string as it is, and other values as JSON.
std::string scalar_text(const Value& value);

// The fields at `path`, such as "spec/containers/image", in every element of the lists on the way.
// With `create`, missing fields are added as null, except for lists, which are marked with "[]".
std::vector<Value*> fields_at(Value& object, std::string_view path, bool create = false);

// The steps. `kustomization` and its parts have been checked against the schema.
Result<void> run_generators(const Value& kustomization, const Loader& loader, Items& items);
Result<void> run_transformers(const Value& kustomization, const Loader& loader, Items& items);
// Applies an element of `patches` or `patchesJson6902`.
Result<void> apply_patch(const Value& entry, const Loader& loader, Items& items);
// Applies an element of `replacements`.
Result<void> apply_replacement(const Value& entry, const Loader& loader, Items& items);
Result<void> check_replacement(const Value& replacement);
void append_hash(Item& item);
// Makes references follow the objects that were renamed or moved to another namespace.
Result<void> update_references(Items& items);

}  // namespace skiff::kubectl::kustomize
