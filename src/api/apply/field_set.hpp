// The set of field paths that a field manager owns in server-side apply.
//
// The set is a tree whose path elements use the fieldsV1 notation: "f:spec" is a field,
// `k:{"name":"web"}` the list item with these keys, `v:"x"` a set element, and "i:3" an item by
// index. A path can be in the set without its children, and vice versa. Source: FieldsV1 in the API
// reference; KEP-555.
#pragma once

#include <string>
#include <string_view>
#include <vector>

#include "skiff/api/value.hpp"

namespace skiff::api {

class FieldSet {
 public:
  struct Node;

  // Reads metadata.managedFields[].fieldsV1. `canonical`: we wrote it ourselves, so keys need no
  // second look. bad_request when it is malformed; steps of an unknown sort are left out.
  static Result<FieldSet> read(const Value& fields_v1, bool canonical);
  void append_json(std::string& out) const;
  std::string to_json() const;
  // A set of plain fields: "status", "metadata.labels".
  static FieldSet of(std::span<const std::string_view> dotted);

  bool empty() const noexcept;
  std::span<const Node> nodes() const noexcept;
  const Node* find(std::string_view step) const noexcept;
  bool contains(const FieldSet& other) const noexcept;
  bool operator==(const FieldSet& other) const noexcept;

  // These look at each place by itself: taking `.spec` away leaves `.spec.replicas`.
  void add(FieldSet other);
  void subtract(const FieldSet& other);
  void intersect(const FieldSet& other);
  // Takes places away together with everything below them.
  void subtract_trees(const FieldSet& other);

  // As messages name them: `.spec.containers[name="web"].image`.
  std::vector<std::string> paths() const;

  // Building one, step by step: append in any order, then sort once. Two nodes of one step become
  // one.
  void append(Name step, bool member, FieldSet below);
  void sort();

 private:
  void list_paths(const std::string& prefix, std::vector<std::string>& out) const;
  std::vector<Node> nodes_;  // sorted; each is a member or has something below it
};

struct FieldSet::Node {
  Name step;
  bool member = false;
  FieldSet below;
};

inline bool FieldSet::empty() const noexcept { return nodes_.empty(); }
inline std::span<const FieldSet::Node> FieldSet::nodes() const noexcept { return nodes_; }

// "f:" and the name.
Name field_step(std::string_view name);
// How a step is shown in a path: `.spec`, `[name="web"]`.
std::string shown_step(std::string_view step);

}  // namespace skiff::api
