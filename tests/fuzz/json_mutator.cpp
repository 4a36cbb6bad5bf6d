// Mutates a line of JSON as a tree, because most changes to its bytes only cause a syntax error.
// Inputs without such a line, and a third of the others, are left to libFuzzer's own mutations.
#include <cstring>
#include <limits>

#include "fuzz.hpp"
#include "skiff/api/value.hpp"
#include "skiff/lib/base/random.hpp"
#include "skiff/lib/base/text.hpp"

extern "C" std::size_t LLVMFuzzerMutate(std::uint8_t* data, std::size_t size, std::size_t max_size);

namespace {

using skiff::api::Member;
using skiff::api::Value;

Value parse_line(std::string_view line) {
  if (!line.starts_with('{') && !line.starts_with('[')) return {};
  auto value = skiff::api::parse_json(line);
  return value ? std::move(*value) : Value();
}

// Calls visit(name, node) for every node; the name is "" except for members of objects.
template <class Visit>
void walk(std::string_view name, Value& node, const Visit& visit) {
  visit(name, node);
  if (node.is_array()) {
    for (Value& item : node.mutable_items()) walk("", item, visit);
  } else if (node.is_object()) {
    for (Member& member : node.mutable_members()) walk(member.name, member.value, visit);
  }
}

const std::vector<Member>& seed_nodes() {
  static const std::vector<Member> nodes = [] {
    std::vector<Member> all;
    for (const std::string_view seed : fuzz_seeds()) {
      for (const std::string_view line : skiff::split(seed, '\n')) {
        Value document = parse_line(line);
        walk("", document, [&](std::string_view name, Value& v) { all.push_back({name, v}); });
      }
    }
    return all;
  }();
  return nodes;
}

Value boundary_value(skiff::Random& random) {
  using Limits = std::numeric_limits<std::int64_t>;
  static const Value values =
      Value::array({nullptr, true, false, 0, -1, 1, 0.5, 1e308, -1e308, 1e-308, 2147483647,
                    2147483648, Limits::max(), Limits::min(), "", "9999-12-31T23:59:59Z",
                    "0001-01-01T00:00:00Z", Value::array(), Value::object()});
  return values[random.below(values.size())];
}

// libFuzzer's mutations of an empty text yield words from its dictionary and from comparisons.
std::string mutate_text(std::string text) {
  const std::size_t size = text.size();
  text.resize(size + 48);
  text.resize(LLVMFuzzerMutate(reinterpret_cast<std::uint8_t*>(text.data()), size, text.size()));
  return skiff::api::is_utf8(text) ? text : "";
}

void mutate_node(Value& node, skiff::Random& random) {
  const Member& other = seed_nodes()[random.below(seed_nodes().size())];
  const std::uint64_t choice = random.below(8);
  if (choice == 0) {
    node = boundary_value(random);
  } else if (choice == 1) {
    node = other.value;
  } else if (node.is_object()) {
    if (choice == 7) {
      node.set(mutate_text(""), other.value);
    } else if (choice > 3 || node.empty()) {
      node.set(other.name, other.value);
    } else {
      node.erase(std::string(node.members()[random.below(node.size())].name));
    }
  } else if (node.is_array()) {
    if (choice == 2 && !node.empty()) {
      node.mutable_items().pop_back();
    } else {
      node.push_back(choice > 5 || node.empty() ? other.value : node[random.below(node.size())]);
    }
  } else if (node.is_string()) {
    node = mutate_text(choice < 4 ? "" : node.as_string());
  } else {
    node = choice > 4 ? Value(random.below(100)) : boundary_value(random);
  }
}

}  // namespace

extern "C" std::size_t LLVMFuzzerCustomMutator(std::uint8_t* data, std::size_t size,
                                               std::size_t max_size, unsigned seed) {
  skiff::SeededRandom random(seed);
  const std::string_view text(reinterpret_cast<const char*>(data), size);
  std::vector<std::string_view> lines = skiff::split(text, '\n');
  std::erase_if(lines, [](std::string_view line) { return line.find_first_of("{[") != 0; });
  if (lines.empty() || random.below(3) == 0) return LLVMFuzzerMutate(data, size, max_size);
  const std::string_view line = lines[random.below(lines.size())];
  Value document = parse_line(line);
  if (document.is_null()) return LLVMFuzzerMutate(data, size, max_size);
  std::vector<Value*> nodes;
  walk("", document, [&](std::string_view, Value& node) { nodes.push_back(&node); });
  mutate_node(*nodes[random.below(nodes.size())], random);
  std::string mutated(text);
  mutated.replace(line.data() - text.data(), line.size(), skiff::api::to_json(document));
  if (mutated.size() > max_size) return LLVMFuzzerMutate(data, size, max_size);
  std::memcpy(data, mutated.data(), mutated.size());
  return mutated.size();
}
