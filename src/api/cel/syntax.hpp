// The CEL abstract syntax tree.
#pragma once

#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "cel/call_cost.hpp"
#include "cel/data.hpp"
#include "skiff/lib/base/result.hpp"

namespace skiff::api::cel {

struct FunctionEntry;
struct Node;
using NodePtr = std::shared_ptr<Node>;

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
    macro,        // children[0] is the range, then the bodies; `names` the variables
  };
  enum class Macro : std::uint8_t {
    all,
    exists,
    exists_one,
    filter,
    to_list,   // map, transformList; of two bodies, the first is a condition
    to_map,    // transformMap
    to_pairs,  // transformMapEntry
    sort_by,
    opt_map,
    opt_flat_map,
    bind,  // cel.bind(names[0], children[0], children[1])
  };
  Type type = Type::literal;
  Macro macro = Macro::all;
  std::string text;
  Data literal;  // also the sum of an empty list, if its type is known
  std::vector<NodePtr> children;
  std::vector<std::string> names;
  std::vector<bool> optional_elements;
  bool method = false;    // call: children[0] is the receiver
  bool optional = false;  // select and index: `.?` and `[?`
  std::size_t at = 0;     // offset in the source text
  int height = 1;         // of the tree from here down

  // Of calls and sortBy, set by the type checker.
  const FunctionEntry* function = nullptr;
  Cost cost = Cost::unit;
  bool ambiguous = false;  // several overloads match the static types
};

struct Parsed {
  NodePtr root;
  // The first use of syntax that only stored expressions may have.
  std::optional<Error> nonstandard;
};
Result<Parsed> parse(std::string_view text);

// Returns "a.b.c" if `node` is a plain qualified name, else "".
std::string qualified_name(const Node& node);

}  // namespace skiff::api::cel
