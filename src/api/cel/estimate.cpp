// Estimates the highest cost of a CEL expression, with the same result as cel-go's estimator.
#include "cel/check.hpp"
#include "skiff/lib/base/step_limit.hpp"

namespace skiff::api::cel {
namespace {

using Kind = Type::Kind;

// Where a value is in the documents ("self", "spec", "@items"); empty for computed values.
//
// cel-go keeps these in Go slices, so paths that extend the same path overwrite each other while
// the slice has room. A size that it looks up late, as for the range of a loop, is then that of
// another field. This decides which rules are accepted, so it happens here too.
class DocumentPath {
 public:
  DocumentPath with(std::string_view step) const {
    DocumentPath out = *this;
    if (!steps_ || size_ == steps_->size()) {
      out.steps_ = std::make_shared<std::vector<std::string_view>>(steps().begin(), steps().end());
      out.steps_->resize(std::max<std::size_t>(2 * size_, 1));
    }
    (*out.steps_)[out.size_++] = step;
    return out;
  }
  std::span<const std::string_view> steps() const {
    return {steps_ ? steps_->data() : nullptr, size_};
  }

 private:
  std::shared_ptr<std::vector<std::string_view>> steps_;
  std::size_t size_ = 0;
};

// The sizes of the keys and values in a list or map that the expression builds.
struct EntrySizes {
  Kind container;
  Range key;
  Range value;
};

std::optional<EntrySizes> united(const std::optional<EntrySizes>& a,
                                 const std::optional<EntrySizes>& b) {
  if (!a || !b) return std::nullopt;
  return EntrySizes{a->container, a->key | b->key, a->value | b->value};
}

struct Estimate {
  std::uint64_t cost = 0;
  std::optional<Range> size;
  std::optional<EntrySizes> entries;
  DocumentPath path;
  std::optional<Range> variable_size;  // applies if neither the path nor the type gives one
  const Type* type = nullptr;
};

// Numbers, times and the like, whose size is one.
bool is_scalar(const Type& t) {
  if (t.kind == Kind::optional) return is_scalar(*t.inner.front());
  return t.kind == Kind::boolean || t.kind == Kind::integer || t.kind == Kind::uinteger ||
         t.kind == Kind::number || t.kind == Kind::duration || t.kind == Kind::timestamp;
}

std::uint64_t total(std::initializer_list<std::uint64_t> costs) {
  std::uint64_t out = 0;
  for (const std::uint64_t cost : costs) out = Range::sum(out, cost);
  return out;
}

class Estimator {
 public:
  Estimator(const Analysis& analysis, const Variables& variables) : analysis_(analysis) {
    is_selector_ = variables.contains("device");
    const auto root = variables.find(is_selector_ ? "device" : "self");
    if (root != variables.end()) root_ = root->second.get();
  }

  Estimate run(const Node& n) {
    StepLimit::check_time();
    Estimate out = estimate(n);
    out.type = analysis_.type_of(n).get();
    return out;
  }

 private:
  Estimate estimate(const Node& n) {
    using T = Node::Type;
    switch (n.type) {
      case T::literal:
        return literal(n);
      case T::name:
        return name(n);
      case T::select:
        return select(n);
      case T::has:
        return {run(*n.children[0]).cost};
      case T::index:
        return index(n);
      case T::call:
        return call(n);
      case T::list:
      case T::map:
      case T::structure:
        return aggregate(n);
      case T::logical_and:
      case T::logical_or:
        return {total({run(*n.children[0]).cost, run(*n.children[1]).cost})};
      case T::conditional:
        return conditional(n);
      case T::macro:
        return macro(n);
    }
    return {};
  }

  // Returns the schema's size bounds at `path`. For a rule, the first step stands for `self`,
  // whatever it is.
  std::optional<Range> size_at(std::span<const std::string_view> path) const {
    if (path.empty() || !root_ || (is_selector_ && path[0] != "device")) return std::nullopt;
    const Type* here = root_;
    for (const std::string_view step : path.subspan(1)) {
      const bool is_map = here->kind == Kind::map;
      const bool is_attribute = is_selector_ && is_map && here->inner.back()->kind == Kind::dyn;
      if (const auto field = here->fields.find(step); field != here->fields.end())
        here = field->second.get();
      else if (step == "@keys" && is_map)
        here = here->inner.front().get();
      else if (!here->inner.empty() && (step == "@items" || step == "@values" || is_attribute))
        here = here->inner.back().get();
      else
        return std::nullopt;
    }
    return Range{0, here->max_size};
  }

  std::optional<Range> known_size(Estimate& e) const {
    if (!e.size) e.size = size_at(e.path.steps());
    if (e.size) return e.size;
    return is_scalar(*e.type) ? Range::exactly(1) : e.variable_size;
  }
  Range size(Estimate& e) const { return known_size(e).value_or(Range::unknown()); }

  Estimate literal(const Node& n) const {
    if (const auto* type = n.literal.get<TypeName>()) return {.cost = 1, .path = root(type->value)};
    const bool sized = n.literal.is<std::string>() || n.literal.is<Bytes>();
    return {.size = Range::exactly(sized ? size_of(n.literal) : 1)};
  }

  static DocumentPath root(std::string_view name) { return DocumentPath().with(name); }

  Estimate name(const Node& n) const {
    for (std::size_t i = locals_.size(); i-- > 0;)
      if (locals_[i].first == n.text) return locals_[i].second;
    return {.cost = 1, .path = root(n.text)};
  }

  Estimate select(const Node& n) {
    const Estimate from = run(*n.children[0]);
    if (n.optional) return {total({from.cost, 1})};
    const bool has_cost = from.type->kind == Kind::map || from.type->kind == Kind::object;
    return {.cost = total({from.cost, has_cost ? 1U : 0U}), .path = from.path.with(n.text)};
  }

  Estimate index(const Node& n) {
    const Estimate from = run(*n.children[0]);
    Estimate out{.cost = total({from.cost, run(*n.children[1]).cost, 1})};
    for (const Signature* overload : analysis_.nodes.at(&n).overloads) {
      const Kind kind = overload->arguments.front()->kind;
      if (n.optional || kind == Kind::optional) continue;
      out.path = from.path.with(kind == Kind::list ? "@items" : "@values");
      if (from.entries) out.size = from.entries->value;
      if (!out.size) out.size = size_at(out.path.steps());
    }
    return out;
  }

  Operand operand(const Node& n, Estimate& e) const {
    Operand out{.type = e.type, .known_size = known_size(e)};
    if (n.type == Node::Type::literal && n.literal.is<std::int64_t>())
      out.number = *n.literal.get<std::int64_t>();
    std::vector path(e.path.steps().begin(), e.path.steps().end());
    path.emplace_back("@items");
    if (path.size() > 1) out.item = size_at(path).value_or(Range::unknown());
    return out;
  }

  // The highest cost and size of the overloads that match.
  Estimate apply(const Node& n, Cost cost, std::span<const Operand> operands) const {
    Estimate out;
    for (const Signature* overload : analysis_.nodes.at(&n).overloads) {
      const CallEstimate one = estimate_call(cost, *overload, operands);
      out.cost = std::max(out.cost, one.cost);
      if (one.size) out.size = out.size ? *out.size | *one.size : *one.size;
    }
    return out;
  }

  Estimate call(const Node& n) {
    const std::size_t count = n.children.size();
    std::vector<Estimate> arguments(count);
    std::vector<Operand> operands(count);
    std::uint64_t cost = 0;
    for (std::size_t step = 0; step < count; ++step) {
      const std::size_t i = n.method ? (step + 1) % count : step;  // the receiver comes last
      arguments[i] = run(*n.children[i]);
      operands[i] = operand(*n.children[i], arguments[i]);
      cost = Range::sum(cost, arguments[i].cost);
    }
    Estimate out = apply(n, n.cost, operands);
    out.cost = Range::sum(out.cost, cost);
    if (n.text == "dyn") return {out.cost, operands[0].known_size, arguments[0].entries};
    if (n.text == "+") out.entries = united(arguments[0].entries, arguments[1].entries);
    return out;
  }

  Estimate aggregate(const Node& n) {
    const bool is_list = n.type == Node::Type::list, is_map = n.type == Node::Type::map;
    const std::size_t width = is_list ? 1 : 2;
    Estimate out{is_list ? kListCost : is_map ? kMapCost : kStructCost};
    Range sizes[2];
    for (std::size_t i = 0; i < n.children.size(); ++i) {
      Estimate part = run(*n.children[i]);
      out.cost = Range::sum(out.cost, part.cost);
      sizes[i % width] = i < width ? size(part) : sizes[i % width] | size(part);
    }
    if (is_list) out.entries = {Kind::list, Range::exactly(1), sizes[0]};
    if (is_map) out.entries = {Kind::map, sizes[0], sizes[1]};
    if (out.entries) out.size = Range::exactly(n.children.size() / width);
    return out;
  }

  Estimate conditional(const Node& n) {
    const std::uint64_t condition = run(*n.children[0]).cost;
    Estimate if_true = run(*n.children[1]);
    const Range first = size(if_true);
    Estimate if_false = run(*n.children[2]);
    return {total({condition, std::max(if_true.cost, if_false.cost)}), first | size(if_false),
            united(if_true.entries, if_false.entries)};
  }

  // What a variable that is bound to `value` is estimated as.
  Estimate variable_for(Estimate& value) const {
    return {1, std::nullopt, value.entries, value.path, known_size(value), value.type};
  }

  Estimate macro(const Node& n) {
    using Macro = Node::Macro;
    Estimate range = run(*n.children[0]);
    const std::size_t before = locals_.size();
    Estimate out;
    if (n.macro == Macro::bind) {
      locals_.emplace_back(n.names[0], variable_for(range));
      Estimate body = run(*n.children[1]);
      out = {total({kListCost, range.cost, body.cost}), known_size(body), body.entries};
    } else if (n.macro == Macro::opt_map || n.macro == Macro::opt_flat_map) {
      // The optional is evaluated twice: for hasValue(), and for value().
      locals_.emplace_back(n.names[0], Estimate{1});
      const std::uint64_t calls = n.macro == Macro::opt_map ? 3 : 2;
      out.cost = total({range.cost, range.cost, calls, kListCost, run(*n.children[1]).cost});
      if (!is_scalar(*analysis_.type_of(n))) out.size = Range::unknown();
    } else if (n.macro == Macro::sort_by) {
      // The list is bound to a variable, mapped to its keys, and sorted by those.
      Estimate list = variable_for(range);
      const Estimate keys = loop(n, list);
      const Operand operands[] = {{.known_size = keys.size}};
      out = apply(n, Cost::sort, operands);
      out.cost = total({out.cost, kListCost, range.cost, keys.cost, 1});
    } else {
      out = loop(n, range);
    }
    locals_.resize(before);
    return out;
  }

  void declare_loop_variables(const Node& n, const Estimate& range) {
    const bool is_list =
        (range.entries ? range.entries->container : range.type->kind) == Kind::list;
    const auto declare = [&](std::string_view name, std::string_view step,
                             Range EntrySizes::*part) {
      Estimate variable{.cost = 1, .path = range.path.with(step)};
      if (range.entries) variable.variable_size = *range.entries.*part;
      locals_.emplace_back(name, std::move(variable));
    };
    const bool pairs = n.names.size() == 2;
    if (pairs || !is_list) declare(n.names[0], is_list ? "@indices" : "@keys", &EntrySizes::key);
    if (pairs || is_list)
      declare(n.names.back(), is_list ? "@items" : "@values", &EntrySizes::value);
  }

  // A macro stands for a loop with an accumulator, each use of which costs one unit.
  Estimate loop(const Node& n, Estimate& range) {
    using Macro = Node::Macro;
    declare_loop_variables(n, range);
    const bool is_filter = n.macro == Macro::filter;
    const std::uint64_t condition =
        is_filter || n.children.size() == 3 ? run(*n.children[1]).cost : 0;
    Estimate body = is_filter ? locals_.back().second : run(*n.children.back());
    if (is_filter) body.type = analysis_.type_of(n)->inner.front().get();
    const auto looped = [&](std::uint64_t fixed, std::uint64_t step) {
      const std::uint64_t each = total({condition, body.cost, step});
      return total({range.cost, fixed, Range::product(size(range).max, each)});
    };
    switch (n.macro) {
      case Macro::all:
        return {looped(1, 3)};
      case Macro::exists:
        return {looped(1, 4)};
      case Macro::exists_one:
        return {looped(2, 2)};
      case Macro::to_map:
      case Macro::to_pairs:
        return {looped(kMapCost + 1, n.macro == Macro::to_map ? 3 : 2), size(range)};
      default:
        const EntrySizes entries{Kind::list, Range::exactly(1), {0, size(body).max}};
        return {looped(kListCost + 1, kListCost + 2), size(range), entries};
    }
  }

  const Analysis& analysis_;
  const Type* root_ = nullptr;
  bool is_selector_ = false;
  std::vector<std::pair<std::string_view, Estimate>> locals_;
};

}  // namespace

std::uint64_t estimate_cost(const Node& root, const Analysis& analysis,
                            const Variables& variables) {
  return Estimator(analysis, variables).run(root).cost;
}

}  // namespace skiff::api::cel
