#include "findings.hpp"

#include <fmt/format.h>
#include <fnmatch.h>

#include "config.hpp"
#include "skiff/lib/base/text.hpp"

namespace skiff::kind {
namespace {

void add_once(std::vector<std::string>& lines, std::string line) {
  if (!contains(lines, line)) lines.push_back(std::move(line));
}

template <class Predicate>
api::Value take_if(api::Value& document, FieldPath path, Predicate is_wanted) {
  api::Value* parent = nullptr;
  api::Value* field = &document;
  for (const std::string_view name : path) {
    parent = std::exchange(field, field->find(name));
    if (field == nullptr) return {};
  }
  if (parent == nullptr || !is_wanted(*field)) return {};
  api::Value taken = std::move(*field);
  parent->erase(*std::prev(path.end()));
  return taken;
}

}  // namespace

void Findings::refuse(std::string_view setting, std::string_view reason) {
  add_once(refusals_, fmt::format("{}: {}", setting, reason));
}

void Findings::warn(std::string_view setting, std::string_view reason) {
  add_once(warnings_, fmt::format("{} has no effect: {}", setting, reason));
}

bool Findings::check(std::string_view setting, const ResultBase& result) {
  if (!result) refuse(setting, result.error().message);
  return static_cast<bool>(result);
}

void Findings::report_rest(const std::string& prefix, const api::Value& rest,
                           std::span<const KnownSetting> known) {
  for (const auto& [name, value] : rest.members())
    report_rest(prefix + "." + std::string(name), value, known);
  if (rest.is_object() || rest.is_null() || (rest.is_array() && rest.empty())) return;
  const std::string text = scalar_text(rest).value_or(api::to_json(rest));
  const auto found = std::ranges::find_if(known, [&](const KnownSetting& setting) {
    return ::fnmatch(setting.path, prefix.c_str(), 0) == 0 &&
           ::fnmatch(setting.value, text.c_str(), 0) == 0;
  });
  if (found == known.end()) return refuse(prefix, "skiff does not support this setting or value");
  if (found->reason != nullptr) warn(prefix, found->reason);
}

Result<void> Findings::result() const {
  if (refusals_.empty()) return {};
  return bad_request("skiff cannot create this cluster; see docs/migrating-from-kind.md\n  " +
                     join(refusals_, "\n  "));
}

api::Value take(api::Value& document, FieldPath path, api::Value::Type type) {
  return take_if(document, path, [&](const api::Value& field) { return field.type() == type; });
}

std::optional<std::string> take_text(api::Value& document, FieldPath path) {
  return scalar_text(take_if(
      document, path, [](const api::Value& field) { return scalar_text(field).has_value(); }));
}

}  // namespace skiff::kind
