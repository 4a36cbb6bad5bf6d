#include "openapi/merge.hpp"

#include <fmt/format.h>

#include <map>
#include <set>

namespace skiff::apiserver::openapi {
namespace {

using api::Value;
using Names = std::map<std::string, std::string, std::less<>>;  // old to new

constexpr std::string_view kDefinitions = "#/definitions/";

// Calls `visit` with every reference to a definition. Documents may be deeply nested, so this does
// not recurse.
template <class Each>
void for_each_reference(Value& root, Each&& visit) {
  std::vector<Value*> todo{&root};
  while (!todo.empty()) {
    Value* here = todo.back();
    todo.pop_back();
    if (here->is_array()) {
      for (Value& item : here->mutable_items()) todo.push_back(&item);
    } else if (here->is_object()) {
      for (api::Member& m : here->mutable_members()) {
        const bool reference = m.name == "$ref" && m.value.as_string().starts_with(kDefinitions);
        if (reference) {
          visit(m.value);
        } else {
          todo.push_back(&m.value);
        }
      }
    }
  }
}

std::string name_in(const Value& reference) {
  return reference.as_string().substr(kDefinitions.size());
}

std::string unique_name(const Value& ours, const Value& theirs, const std::string& name) {
  for (int i = 2;; ++i) {
    std::string other = fmt::format("{}_v{}", name, i);
    if (!ours.has(other) && !theirs.has(other)) return other;
  }
}

}  // namespace

void merge(Value& document, Value other) {
  Value added = Value::object();
  for (api::Member& m : other.member("paths").mutable_members()) {
    const bool known = document["paths"].has(m.name) || !m.name.starts_with("/apis/");
    if (!known) added.set(m.name, std::move(m.value));
  }
  Value& theirs = other.member("definitions");
  Value& ours = document.member("definitions");
  // Collects the definitions that are reachable from the added paths.
  std::set<std::string> needed;
  std::vector<std::string> todo;
  const auto need = [&](const Value& reference) {
    std::string name = name_in(reference);
    if (needed.insert(name).second) todo.push_back(std::move(name));
  };
  for_each_reference(added, need);
  // A definition that no path references may still describe a kind.
  for (const api::Member& m : theirs.members()) {
    if (m.value.has("x-kubernetes-group-version-kind") && !ours.has(m.name)) {
      if (needed.insert(m.name).second) todo.emplace_back(m.name);
    }
  }
  while (!todo.empty()) {
    const std::string name = std::move(todo.back());
    todo.pop_back();
    if (Value* definition = theirs.find(name)) for_each_reference(*definition, need);
  }
  Names renamed;
  for (const std::string& name : needed) {
    const Value* existing = ours.find(name);
    const bool same = !existing || *existing == theirs[name];
    if (!same) renamed.emplace(name, unique_name(ours, theirs, name));
  }
  const auto rename = [&](Value& reference) {
    const auto at = renamed.find(name_in(reference));
    if (at != renamed.end()) reference = std::string(kDefinitions) + at->second;
  };
  for (const std::string& name : needed) {
    Value* definition = theirs.find(name);
    const auto at = renamed.find(name);
    const std::string& here = at == renamed.end() ? name : at->second;
    if (!definition || ours.has(here)) continue;
    for_each_reference(*definition, rename);
    ours.set(here, std::move(*definition));
  }
  for_each_reference(added, rename);
  Value& paths = document.member("paths");
  for (api::Member& m : added.mutable_members()) paths.set(m.name, std::move(m.value));
}

}  // namespace skiff::apiserver::openapi
