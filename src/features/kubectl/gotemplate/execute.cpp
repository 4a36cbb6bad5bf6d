// Executes the syntax tree of a Go template.
#include "gotemplate/syntax.hpp"
#include "gotemplate/template.hpp"
#include "skiff/lib/base/budget.hpp"

namespace skiff::kubectl::gotemplate {
namespace {

using api::Value;

constexpr int kMaxDepth = 1000;  // of actions and template calls
constexpr std::size_t kMaxSteps = 20'000'000;

class Execution {
 public:
  explicit Execution(const Templates& templates) : templates_(templates) {}

  Result<std::string> run(const Datum& data) {
    SKIFF_CHECK(call_template(kMainTemplate, data));
    return std::move(out_);
  }

 private:
  enum class Flow : std::uint8_t { next, break_, continue_ };
  using Variables = std::vector<std::pair<std::string, Datum>>;

  Result<void> step(std::size_t bytes = 0) {
    if (!steps_.spend(1)) return bad_request("the template takes too many steps");
    if (!bytes_.spend(bytes)) return bad_request("the template produces too much text");
    return {};
  }

  Result<Flow> write(std::string_view text) {
    SKIFF_CHECK(step(text.size()));
    out_ += text;
    return Flow::next;
  }

  Result<Flow> call_template(const std::string& name, const Datum& dot) {
    const auto found = templates_.find(name);
    if (found == templates_.end()) return bad_request("template \"" + name + "\" not defined");
    Variables outer = std::exchange(variables_, {{"$", dot}});
    SKIFF_CHECK(walk(found->second, dot));
    variables_ = std::move(outer);
    return Flow::next;
  }

  Result<Flow> walk(const std::vector<Node>& nodes, const Datum& dot) {
    if (++depth_ > kMaxDepth) return bad_request("exceeded maximum template depth");
    SKIFF_CHECK(step());
    const std::size_t outer_variables = variables_.size();
    Flow flow = Flow::next;
    for (std::size_t i = 0; i < nodes.size() && flow == Flow::next; ++i) {
      SKIFF_TRY(flow, visit(nodes[i], dot));
    }
    variables_.resize(outer_variables);
    --depth_;
    return flow;
  }

  Result<Flow> visit(const Node& node, const Datum& dot) {
    if (node.kind == Node::Kind::text) return write(node.text);
    if (node.kind == Node::Kind::break_) return Flow::break_;
    if (node.kind == Node::Kind::continue_) return Flow::continue_;
    const std::size_t outer_variables = variables_.size();
    SKIFF_TRY(const Datum value, evaluate(node.pipeline, dot));
    if (node.kind == Node::Kind::call) return call_template(node.text, value);
    if (node.kind == Node::Kind::action) {
      if (!node.pipeline.variables.empty()) return Flow::next;
      return write(value->is_null() ? "<no value>" : sprint(*value));
    }
    auto flow = node.kind == Node::Kind::range ? iterate(node, value, dot)
                : !is_true(*value)             ? walk(node.else_body, dot)
                                   : walk(node.body, node.kind == Node::Kind::with ? value : dot);
    variables_.resize(outer_variables);
    return flow;
  }

  Result<Flow> iterate(const Node& node, const Datum& collection, const Datum& dot) {
    const auto& names = node.pipeline.variables;
    const bool is_count = collection->is_int() && names.size() < 2;
    if (!is_count && !collection->is_array() && !collection->is_object() &&
        !collection->is_null()) {
      return bad_request("range can't iterate over " + sprint(*collection));
    }
    const auto members = sorted_members(*collection);
    const std::size_t count =
        is_count ? static_cast<std::size_t>(std::max<std::int64_t>(collection->as_int(), 0))
                 : collection->size();
    if (count == 0) return walk(node.else_body, dot);
    for (std::size_t i = 0; i < count; ++i) {
      const Datum key = datum(members.empty() ? Value(i) : Value(members[i]->name));
      const Datum element =
          is_count ? key
                   : Datum(collection, members.empty() ? &(*collection)[i] : &members[i]->value);
      if (!names.empty()) *variable(names.front()) = key;
      if (!names.empty()) *variable(names.back()) = element;
      SKIFF_TRY(const Flow flow, walk(node.body, element));
      if (flow == Flow::break_) break;
    }
    return Flow::next;
  }

  Datum* variable(const std::string& name) {
    for (auto it = variables_.rbegin(); it != variables_.rend(); ++it) {
      if (it->first == name) return &it->second;
    }
    return nullptr;
  }

  Result<Datum> evaluate(const Pipeline& pipeline, const Datum& dot) {
    Datum value;
    for (const Command& command : pipeline.commands) {
      if (command[0].kind == Operand::Kind::function) {
        SKIFF_TRY(value, invoke(command[0].name, std::span(command).subspan(1), value, dot));
      } else if (command.size() > 1 || value) {
        return bad_request("can't give argument to non-function");
      } else {
        SKIFF_TRY(value, evaluate(command[0], dot));
      }
    }
    for (const std::string& name : pipeline.variables) {
      if (!pipeline.assigns) variables_.emplace_back(name, value);
      Datum* slot = variable(name);
      if (slot == nullptr) return bad_request("undefined variable: " + name);
      *slot = value;
    }
    return value ? value : datum(Value());
  }

  // `piped` is the result of the previous command, or null.
  Result<Datum> invoke(const std::string& name, std::span<const Operand> operands,
                       const Datum& piped, const Datum& dot) {
    const bool lazy = name == "and" || name == "or";
    std::vector<Datum> arguments;
    for (const Operand& operand : operands) {
      SKIFF_TRY(arguments.emplace_back(), evaluate(operand, dot));
      if (lazy && is_true(*arguments.back()) == (name == "or")) return arguments.back();
    }
    if (piped) arguments.push_back(piped);
    if (lazy && !arguments.empty()) return arguments.back();
    auto result = call(name, arguments);
    if (!result) return annotate(result.error(), "error calling " + name);
    SKIFF_CHECK(step(name == "index" ? 0 : (*result)->footprint()));
    return result;
  }

  Result<Datum> evaluate(const Operand& operand, const Datum& dot) {
    SKIFF_CHECK(step());
    if (operand.kind == Operand::Kind::constant) return operand.constant;
    if (operand.kind == Operand::Kind::function) return invoke(operand.name, {}, nullptr, dot);
    Datum value = dot;
    if (operand.kind == Operand::Kind::pipeline) {
      SKIFF_TRY(value, evaluate(operand.pipeline, dot));
    } else if (operand.kind == Operand::Kind::variable) {
      const Datum* slot = variable(operand.name);
      if (slot == nullptr) return bad_request("undefined variable: " + operand.name);
      value = *slot;
    }
    for (const std::string& field : operand.fields) {
      if (!value->is_object() && !value->is_null()) {
        return bad_request(
            fmt::format("can't evaluate field {} in type {}", field, type_name(*value)));
      }
      value = Datum(value, &(*value)[field]);
    }
    return value;
  }

  const Templates& templates_;
  Variables variables_;
  std::string out_;
  Budget steps_{kMaxSteps};
  Budget bytes_{kMaxTextBytes};
  int depth_ = 0;
};

Result<Templates> parse_for_kubectl(std::string_view text) {
  auto templates = parse(text);
  if (templates) return templates;
  return bad_request(fmt::format("error parsing template {}, {}", text, templates.error().message));
}

}  // namespace

Result<void> check(std::string_view text) {
  SKIFF_CHECK(parse_for_kubectl(text));
  return {};
}

Result<std::string> execute(std::string_view text, const Value& data) {
  SKIFF_TRY(const Templates templates, parse_for_kubectl(text));
  auto out = Execution(templates).run(Datum(Datum(), &data));
  if (out) return out;
  return annotate(out.error(), "error executing template");
}

}  // namespace skiff::kubectl::gotemplate
