// The CEL abstract syntax tree.
#pragma once

#include <memory>
#include <set>
#include <string>
#include <string_view>
#include <vector>

#include "cel/data.hpp"
#include "skiff/lib/base/result.hpp"

namespace skiff::api::cel {

struct Node {
  enum class Type : std::uint8_t {
    literal,
    name,         // text: a variable
    select,       // children[0].text
    has,          // has(children[0].text)
    index,        // children[0][children[1]]
    call,         // text(children...): functions, operators and, with a receiver, methods
    list,         // children; `optional_elements` marks optional elements
    map,          // children: key, value, key, value...; `optional_elements` marks optional entries
    structure,    // text{...}: like map, the keys are field names
    logical_and,  // &&
    logical_or,   // ||
    conditional,  // children[0] ? children[1] : children[2]
    macro,        // text: "all", "map"...; children[0] is the range, then the bodies; `names` the
                  // variables
    bind,         // cel.bind(names[0], children[0], children[1])
  };
  Type type = Type::literal;
  std::string text;
  Data literal;
  std::vector<std::shared_ptr<const Node>> children;
  std::vector<std::string> names;
  std::vector<bool> optional_elements;
  bool method = false;    // call: children[0] is the receiver
  bool optional = false;  // select and index: `.?` and `[?`
  std::size_t at = 0;     // offset in the source text
  int height = 1;         // of the tree from here down
};
using NodePtr = std::shared_ptr<const Node>;

// Parses an expression. Names that are neither in `variables` nor locally bound are errors. `used`
// receives the referenced variables.
Result<NodePtr> parse(std::string_view text, const std::set<std::string>& variables,
                      std::set<std::string, std::less<>>& used);

}  // namespace skiff::api::cel
