// The syntax tree of a Go template, and the functions that it can call.
#pragma once

#include <map>
#include <memory>
#include <span>
#include <string>
#include <vector>

#include "skiff/api/value.hpp"

namespace skiff::kubectl::gotemplate {

// A value during execution. It may point into the document.
using Datum = std::shared_ptr<const api::Value>;
inline Datum datum(api::Value value) { return std::make_shared<api::Value>(std::move(value)); }

struct Operand;
using Command = std::vector<Operand>;  // a function and its arguments, or one operand

struct Pipeline {
  std::vector<std::string> variables;  // that receive the result
  bool assigns = false;                // "=" instead of ":="
  std::vector<Command> commands;
};

struct Operand {
  enum class Kind : std::uint8_t { constant, dot, variable, function, pipeline };
  Kind kind = Kind::dot;
  Datum constant;
  std::string name;  // of the variable or function
  Pipeline pipeline;
  std::vector<std::string> fields;  // selected from the value, in order
};

struct Node {
  enum class Kind : std::uint8_t { text, action, if_, with, range, call, break_, continue_ };
  Kind kind = Kind::text;
  std::string text;  // or the name of the template to call
  Pipeline pipeline;
  std::vector<Node> body;
  std::vector<Node> else_body;
};

// Templates by name.
using Templates = std::map<std::string, std::vector<Node>>;
inline constexpr const char* kMainTemplate = "output";
Result<Templates> parse(std::string_view text);

// The limit on the output, and on all strings that functions return together.
inline constexpr std::size_t kMaxTextBytes = 256U << 20U;

bool is_function(std::string_view name);
// Calls any function but `and` and `or`, which evaluate their arguments lazily.
Result<Datum> call(const std::string& name, std::span<const Datum> arguments);
bool is_true(const api::Value& value);

// Go's fmt.Sprint of one value, and fmt.Sprintf.
std::string sprint(const api::Value& value);
Result<std::string> sprintf(std::string_view format, std::span<const Datum> arguments);
std::string_view type_name(const api::Value& value);
// The members of an object in the order in which Go prints and iterates over them.
std::vector<const api::Member*> sorted_members(const api::Value& object);
std::string utf8_of(std::uint32_t code_point);

}  // namespace skiff::kubectl::gotemplate
