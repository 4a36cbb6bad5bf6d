// The Common Expression Language (CEL), used in CRD validation rules, match conditions and
// admission policies. Implements cel-spec's language definition and the libraries described in
// "Common Expression Language in Kubernetes".
//
// check() in cel_types.hpp decides whether an expression may be stored, and compile() reads one
// that is stored. evaluate() runs it on JSON documents within a cost budget, which guarantees
// termination. Programs are immutable and may be evaluated from any thread.
#pragma once

#include <cstdint>
#include <functional>
#include <map>
#include <memory>
#include <set>
#include <string>
#include <string_view>

#include "skiff/api/value.hpp"

namespace skiff::api::cel {

struct Analysis;
struct Node;
struct Variable;
struct VariableCache;

// The attributes of an authorization check made through the `authorizer` variable.
struct AccessRequest {
  std::string verb;
  std::string path;  // non-resource URL; "" otherwise
  std::string group;
  std::string resource;
  std::string subresource;
  std::string ns;
  std::string name;
  std::string field_selector;  // for list and watch
  std::string label_selector;
  // "system:serviceaccount:NS:NAME" to check a ServiceAccount; "" to check the requesting user.
  std::string user;
};
struct AccessDecision {
  bool allowed = false;
  std::string reason;  // may be empty
  std::string error;   // empty unless an authorizer has failed
};
using Authorizer = std::function<AccessDecision(const AccessRequest&)>;

// The variables an expression is evaluated with. Documents must outlive the evaluation.
struct Bindings {
  std::map<std::string, const Value*, std::less<>> documents;  // null pointer: CEL's null
  std::set<std::string, std::less<>> optional;  // variables of optional type; null means none
  // The structural schema of the documents, if any. It determines which strings are timestamps,
  // durations or bytes, and which lists are sets.
  const Value* schema = nullptr;
  // Whether the keys of all maps in the documents are selected by escaped names, as in
  // `claims.a__dot__b` and `claims['a__dot__b']`. Only without a schema.
  bool escaped_keys = false;
  // The fields of `variables`. Each is evaluated lazily and may refer to earlier ones.
  std::span<const Variable> variables;
  mutable std::shared_ptr<VariableCache> cache;  // cached values; reset when a document changes
  Authorizer authorizer;  // implements `authorizer`; if empty, the variable is undefined
  // The request's resource, for `authorizer.requestResource`.
  AccessRequest request;
};

// Upstream's cost limit for one expression. One unit is about one operation.
inline constexpr std::uint64_t kExpressionBudget = 1'000'000;

// The reason of an evaluation that applies a function or operator to values of the wrong types.
inline constexpr ErrorReason kNoOverload{"CelNoOverload"};

class Program {
 public:
  // Compiles a stored expression that may refer to `variables`. It may have type errors, which fail
  // when they are evaluated, and whatever else 0.1.0 accepted beyond upstream, such as math.abs().
  // Fails with bad_request in upstream's wording, `ERROR: <input>:1:9: undeclared reference to 'x'
  // (in container '')`, followed by a position marker. Limits: 100,000 characters and 250 levels.
  static Result<Program> compile(std::string_view text, const std::set<std::string>& variables);

  // Returns the result as JSON: timestamps, durations and quantities in their API format, optionals
  // as their value or null, bytes in base64. Subtracts the cost from `budget`. Fails with
  // bad_request if an operation fails (`no such key: x`), and with too_large if the cost exceeds
  // `budget` or kExpressionBudget.
  Result<Value> evaluate(const Bindings& bindings, std::uint64_t& budget) const;
  Result<Value> evaluate(const Bindings& bindings) const {
    std::uint64_t budget = kExpressionBudget;
    return evaluate(bindings, budget);
  }

  // Returns true if the expression refers to `variable`.
  bool uses(std::string_view variable) const;
  // Whether a result needs the types of the variables, as the sum of an empty list does. Only the
  // program of check() knows them.
  bool depends_on_types() const { return depends_on_types_; }
  const Node& root() const { return *root_; }
  const std::string& text() const { return text_; }

  Program(std::string_view text, std::shared_ptr<const Node> root, Analysis analysis);

 private:
  std::string text_;
  std::shared_ptr<const Node> root_;
  std::set<std::string, std::less<>> used_;
  bool depends_on_types_ = false;
};

// Returns the result of a messageExpression, or "" unless it is a single line of at most 5 KB.
std::string as_message(const Result<Value>& result);

struct Variable {
  std::string name;
  Program program;
};

}  // namespace skiff::api::cel
