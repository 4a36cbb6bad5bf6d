// YAML with the line of each node, and with scalars as they were written.
#pragma once

#include "skiff/api/value.hpp"

namespace skiff::api {

inline constexpr std::string_view kByteOrderMark = "\xEF\xBB\xBF";

// A view of a node. Nodes are Values, so that the reader treats aliases and merges as usual.
class LocatedNode {
 public:
  static Value make(Value content, std::size_t line, bool is_typed) {
    return Value::array({std::move(content), line, is_typed});
  }
  explicit LocatedNode(const Value& node SKIFF_LIFETIMEBOUND) : node_(&node) {}

  // Null, the text of a scalar, or an array or object of nodes.
  const Value& content() const { return node_->items()[0]; }
  // In a mapping, that of the key.
  std::size_t line() const { return static_cast<std::size_t>(node_->items()[1].as_int()); }
  // Whether YAML reads the text as a boolean or a number.
  bool is_typed() const { return node_->items()[2].as_bool(); }

 private:
  const Value* node_;
};

// A node for each document, also for empty ones. Merge keys are those of parse_yaml_v3().
Result<std::vector<Value>> parse_yaml_located(std::string_view text,
                                              std::vector<std::string>* duplicate_fields);

}  // namespace skiff::api
