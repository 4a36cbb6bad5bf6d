#include "apply/field_set.hpp"

#include <algorithm>
#include <charconv>
#include <functional>

#include "skiff/api/json_skip.hpp"
#include "skiff/api/stored_json.hpp"
#include "skiff/lib/base/step_limit.hpp"

namespace skiff::api {
namespace {

using Node = FieldSet::Node;

constexpr std::size_t kTypicalNodes = 8;

// Fields come first, then items by key, by value and by position.
int step_kind(char letter) { return static_cast<int>(std::string_view("fkvi").find(letter)); }

// Numbers before strings, before booleans, before null.
int scalar_kind(char first) {
  if (first == '"') return 1;
  if (first == 't' || first == 'f') return 2;
  return first == 'n' ? 3 : 0;
}

double number_at(std::string_view text, std::size_t at) {
  double out = 0;
  std::from_chars(text.data() + at, text.data() + text.size(), out);
  return out;
}

// Orders the JSON of path elements as upstream orders the values: numbers by value, a shorter
// string or list of keys first. `a` and `b` are compact JSON and differ.
int compare_json(std::string_view a, std::string_view b) {
  const std::size_t shared = std::min(a.size(), b.size());
  std::size_t value = 0;  // where the scalar that is being read begins
  bool quoted = false;
  bool escaped = false;
  std::size_t i = 0;
  for (; i < shared && a[i] == b[i]; ++i) {
    if (escaped) {
      escaped = false;
    } else if (a[i] == '\\') {
      escaped = true;
    } else if (a[i] == '"') {
      quoted = !quoted;
    } else if (!quoted && a[i] == ':') {
      value = i + 1;
    }
  }
  if (i == shared) return a.size() < b.size() ? -1 : 1;
  if (!quoted) {
    const int kind_order = scalar_kind(a[value]) - scalar_kind(b[value]);
    if (kind_order != 0) return kind_order;
    const double difference = number_at(a, value) - number_at(b, value);
    if (scalar_kind(a[value]) == 0 && difference != 0) return difference < 0 ? -1 : 1;
  }
  const char end = quoted && !escaped ? '"' : '}';
  if (a[i] == end || b[i] == end) return a[i] == end ? -1 : 1;
  return static_cast<unsigned char>(a[i]) < static_cast<unsigned char>(b[i]) ? -1 : 1;
}

int compare_steps(std::string_view a, std::string_view b) {
  if (a[0] != b[0]) return step_kind(a[0]) - step_kind(b[0]);
  if (a[0] == 'f') {
    // Most names differ in their first letter, which saves a call.
    if (a.size() < 3 || b.size() < 3 || a[2] == b[2]) return a.compare(b);
    return static_cast<unsigned char>(a[2]) - static_cast<unsigned char>(b[2]);
  }
  return a == b ? 0 : compare_json(a.substr(2), b.substr(2));
}

bool step_less(const Node& a, const Node& b) { return compare_steps(a.step, b.step) < 0; }

Error malformed(std::string_view what, std::string_view step) {
  return Error{Code::bad_request, std::string(what) + ": " + std::string(step)};
}

// `member`: the path of the set itself is in its parent.
void append_nodes(std::string& out, std::span<const Node> nodes, bool member) {
  out += '{';
  if (member && !nodes.empty()) out += "\".\":{}";
  for (const Node& n : nodes) {
    if (out.back() != '{') out += ',';
    append_json_string(out, n.step);
    if (n.children.empty()) {
      out += ":{}";
    } else {
      append_nodes(out += ':', n.children.nodes(), n.member);
    }
  }
  out += '}';
}

// Canonicalizes a path element as compact JSON with sorted keys. Returns "" for unknown kinds.
Result<Name> canonical_step(std::string_view step) {
  if (std::string_view("kvi").find(step[0]) == std::string_view::npos) return Name();
  SKIFF_TRY(Value value, parse_json(step.substr(2)));
  if (step[0] == 'i' && !value.is_int()) return malformed("a position must be a number", step);
  if (step[0] == 'k') {
    if (!value.is_object()) return malformed("keys must be an object", step);
    std::vector<Member>& keys = value.mutable_members();
    std::sort(keys.begin(), keys.end(), [](const Member& a, const Member& b) {
      return std::string_view(a.name) < std::string_view(b.name);
    });
  }
  std::string out{step[0], ':'};
  api::append_json(out, value);
  return Name(out);
}

// Reads fieldsV1 without building a document, which would take longer than the set itself.
class FieldSetReader {
 public:
  FieldSetReader(std::string_view json, bool canonical) : rest_(json), canonical_(canonical) {}

  // Reads one object into `node`, but for its step.
  Result<void> read(Node& node, std::size_t levels_left) {
    if (levels_left == 0 || !take('{')) return malformed("fieldsV1 must hold objects", node.step);
    for (; !take('}'); take(',')) {
      Node child{read_name()};
      const bool is_self = child.step == std::string_view(".");
      if (!take(':') || (!is_self && (child.step.size() < 2 || child.step[1] != ':'))) {
        return malformed("a step of fieldsV1 must begin with a letter and a colon", child.step);
      }
      if (!is_self && !canonical_ && child.step[0] != 'f') {
        SKIFF_TRY(child.step, canonical_step(child.step));
      }
      node.member |= is_self;
      if (is_self || child.step.empty()) {
        rest_.remove_prefix(skip_json_value(rest_, 0));
        continue;
      }
      SKIFF_CHECK(read(child, levels_left - 1));
      node.children.append(std::move(child.step), child.member, std::move(child.children));
    }
    node.children.sort();
    node.member |= node.children.empty();
    return {};
  }

 private:
  bool take(char c) {
    if (!rest_.starts_with(c)) return false;
    rest_.remove_prefix(1);
    return true;
  }
  // Returns "" if there is no string.
  Name read_name() {
    const std::string_view quoted = rest_.substr(0, skip_json_value(rest_, 0));
    if (quoted.size() < 2 || quoted[0] != '"') return {};
    rest_.remove_prefix(quoted.size());
    StepLimit::charge(sizeof(Node) + quoted.size());
    if (quoted.find('\\') == quoted.npos) return quoted.substr(1, quoted.size() - 2);
    const Result<Value> text = parse_json(quoted);
    return text ? Name(text->as_string().view()) : Name();
  }

  std::string_view rest_;
  bool canonical_;
};

}  // namespace

Name field_step(std::string_view name) {
  char buffer[128] = "f:";
  if (name.size() > sizeof buffer - 2) return Name("f:" + std::string(name));
  name.copy(buffer + 2, name.size());
  return Name(std::string_view(buffer, name.size() + 2));
}

std::string format_step(std::string_view step) {
  const std::string_view rest = step.substr(2);
  if (step[0] == 'f') return "." + std::string(rest);
  if (step[0] == 'i') return "[" + std::string(rest) + "]";
  if (step[0] == 'v') return "[=" + std::string(rest) + "]";
  std::string out = "[";
  const auto keys = parse_json(rest);
  if (!keys) return out + "]";
  for (const Member& m : keys->members()) {
    if (out.size() > 1) out += ',';
    out += m.name;
    out += '=';
    append_json(out, m.value);
  }
  return out + "]";
}

Result<FieldSet> FieldSet::read(std::string_view fields_v1, bool canonical) {
  Node root;
  SKIFF_CHECK(FieldSetReader(fields_v1, canonical).read(root, kStoredLimits.max_depth));
  return std::move(root.children);
}

void FieldSet::append_json(std::string& out) const { append_nodes(out, nodes_, false); }

std::string FieldSet::to_json() const {
  std::string out;
  append_json(out);
  return out;
}

FieldSet FieldSet::of(std::span<const std::string_view> dotted) {
  FieldSet out;
  for (const std::string_view path : dotted) {
    const std::size_t dot = path.find('.');
    FieldSet children;
    if (dot != std::string_view::npos) {
      const std::string_view rest = path.substr(dot + 1);
      children = of({&rest, 1});
    }
    out.append(field_step(path.substr(0, dot)), dot == std::string_view::npos, std::move(children));
  }
  out.sort();
  return out;
}

void FieldSet::append(Name step, bool member, FieldSet children) {
  if (nodes_.empty()) nodes_.reserve(kTypicalNodes);
  nodes_.push_back({std::move(step), member, std::move(children)});
}

void FieldSet::sort() {
  const auto less = [](const Node& a, const Node& b) { return step_less(a, b); };
  if (std::ranges::adjacent_find(nodes_, std::not_fn(less)) == nodes_.end()) return;
  if (nodes_.size() <= 2 * kTypicalNodes) {
    std::sort(nodes_.begin(), nodes_.end(), less);  // needs no buffer
  } else if (!std::is_sorted(nodes_.begin(), nodes_.end(), less)) {
    std::stable_sort(nodes_.begin(), nodes_.end(), less);
  }
  std::size_t kept = 0;
  for (std::size_t i = 0; i < nodes_.size(); ++i) {
    if (kept > 0 && nodes_[kept - 1].step == nodes_[i].step) {
      nodes_[kept - 1].member |= nodes_[i].member;
      nodes_[kept - 1].children.add(std::move(nodes_[i].children));
      continue;
    }
    if (kept != i) nodes_[kept] = std::move(nodes_[i]);
    ++kept;
  }
  nodes_.resize(kept);
}

const FieldSet::Node* FieldSet::find(std::string_view step) const noexcept {
  const auto at = std::lower_bound(
      nodes_.begin(), nodes_.end(), step,
      [](const Node& n, std::string_view s) { return compare_steps(n.step, s) < 0; });
  return at != nodes_.end() && at->step == step ? &*at : nullptr;
}

bool FieldSet::contains(const FieldSet& other) const noexcept {
  return std::all_of(other.nodes_.begin(), other.nodes_.end(), [this](const Node& theirs) {
    const Node* mine = find(theirs.step);
    return mine && (mine->member || !theirs.member) && mine->children.contains(theirs.children);
  });
}

bool FieldSet::operator==(const FieldSet& other) const noexcept {
  return std::equal(nodes_.begin(), nodes_.end(), other.nodes_.begin(), other.nodes_.end(),
                    [](const Node& a, const Node& b) {
                      return a.member == b.member && a.step == b.step && a.children == b.children;
                    });
}

void FieldSet::add(FieldSet other) {
  if (other.nodes_.empty()) return;
  if (nodes_.empty()) {
    nodes_ = std::move(other.nodes_);
    return;
  }
  StepLimit::check_time();
  std::vector<Node> merged;
  merged.reserve(nodes_.size() + other.nodes_.size());
  std::merge(std::move_iterator(nodes_.begin()), std::move_iterator(nodes_.end()),
             std::move_iterator(other.nodes_.begin()), std::move_iterator(other.nodes_.end()),
             std::back_inserter(merged), step_less);
  nodes_ = std::move(merged);
  sort();
}

void FieldSet::subtract(const FieldSet& other) {
  if (other.empty()) return;
  keep_if(nodes_, [&](Node& mine) {
    const Node* theirs = other.find(mine.step);
    if (!theirs) return true;
    mine.member = mine.member && !theirs->member;
    mine.children.subtract(theirs->children);
    return mine.member || !mine.children.empty();
  });
}

void FieldSet::intersect(const FieldSet& other) {
  keep_if(nodes_, [&](Node& mine) {
    const Node* theirs = other.find(mine.step);
    if (!theirs) return false;
    mine.member = mine.member && theirs->member;
    mine.children.intersect(theirs->children);
    return mine.member || !mine.children.empty();
  });
}

void FieldSet::subtract_trees(const FieldSet& other) {
  if (other.empty()) return;
  keep_if(nodes_, [&](Node& mine) {
    const Node* theirs = other.find(mine.step);
    if (!theirs) return true;
    if (theirs->member) return false;
    mine.children.subtract_trees(theirs->children);
    return mine.member || !mine.children.empty();
  });
}

std::vector<std::string> FieldSet::paths(Budget& bytes) const {
  std::vector<std::string> out;
  list_paths("", out, bytes);
  return out;
}

std::size_t FieldSet::path_count() const noexcept {
  std::size_t count = 0;
  for (const Node& n : nodes_) count += (n.member ? 1 : 0) + n.children.path_count();
  return count;
}

void FieldSet::list_paths(const std::string& prefix, std::vector<std::string>& out,
                          Budget& bytes) const {
  for (const Node& n : nodes_) {
    if (bytes.exceeded()) return;
    if (n.member) bytes.spend(out.emplace_back(prefix + format_step(n.step)).size());
  }
  for (const Node& n : nodes_) {
    if (bytes.exceeded()) return;
    if (!n.children.empty()) n.children.list_paths(prefix + format_step(n.step), out, bytes);
  }
}

}  // namespace skiff::api
