// The set of field paths that a field manager owns in server-side apply.
//
// The set is a tree whose path elements ("steps") use the fieldsV1 notation: "f:spec" is a field,
// `k:{"name":"web"}` the list item with these keys, `v:"x"` a set element, and "i:3" an item by
// index. A path can be in the set without its children, and vice versa. Source: FieldsV1 in the API
// reference; KEP-555.
#pragma once

#include <string>
#include <string_view>
#include <vector>

#include "skiff/api/value.hpp"
#include "skiff/lib/base/budget.hpp"

namespace skiff::api {

class FieldSet {
 public:
  struct Node;

  // Parses metadata.managedFields[].fieldsV1, which is compact JSON. With `canonical`, skiff wrote
  // it, so keys are not normalized again. Fails with bad_request if malformed; unknown path element
  // types are skipped.
  static Result<FieldSet> read(std::string_view fields_v1, bool canonical);
  void append_json(std::string& out) const;
  std::string to_json() const;
  // A set of plain fields: "status", "metadata.labels".
  static FieldSet of(std::span<const std::string_view> dotted);

  bool empty() const noexcept;
  std::span<const Node> nodes() const noexcept;
  // The caller must not change a step, nor leave a node that is no member and has no children.
  std::span<Node> mutable_nodes() noexcept;
  const Node* find(std::string_view step) const noexcept;
  bool contains(const FieldSet& other) const noexcept;
  bool operator==(const FieldSet& other) const noexcept;

  // These treat each path independently: removing `.spec` leaves `.spec.replicas`.
  void add(FieldSet other);
  void subtract(const FieldSet& other);
  void intersect(const FieldSet& other);
  // Removes paths together with their descendants.
  void subtract_trees(const FieldSet& other);

  // Returns the paths as shown in messages: `.spec.containers[name="web"].image`.
  // Spends their bytes, and omits those after the one that exceeds `bytes`.
  std::vector<std::string> paths(Budget& bytes) const;
  std::size_t path_count() const noexcept;

  // To build a set, append in any order, then sort once. Duplicate path elements are merged.
  void append(Name step, bool member, FieldSet children);
  void sort();

 private:
  void list_paths(const std::string& prefix, std::vector<std::string>& out, Budget& bytes) const;
  std::vector<Node> nodes_;  // sorted; each is a member or has something below it
};

struct FieldSet::Node {
  Name step;
  bool member = false;
  FieldSet children;
};

inline bool FieldSet::empty() const noexcept { return nodes_.empty(); }
inline std::span<const FieldSet::Node> FieldSet::nodes() const noexcept { return nodes_; }
inline std::span<FieldSet::Node> FieldSet::mutable_nodes() noexcept { return nodes_; }

// Keeps the elements for which `keep` returns true. It is called in order, and may modify them.
template <class T, class Keep>
void keep_if(std::vector<T>& all, Keep keep) {
  std::size_t kept = 0;
  for (std::size_t i = 0; i < all.size(); ++i) {
    if (!keep(all[i])) continue;
    if (kept != i) all[kept] = std::move(all[i]);
    ++kept;
  }
  all.resize(kept);
}

// "f:" and the name.
Name field_step(std::string_view name);
// How a step is shown in a path: `.spec`, `[name="web"]`.
std::string format_step(std::string_view step);

}  // namespace skiff::api
