// Collects what skiff cannot do of a configuration, so that one error names all of it.
//
// A translation takes each setting that it understands out of its document, and then reports the
// rest. So no setting is ignored because nobody thought of it.
#pragma once

#include <optional>
#include <span>
#include <string>
#include <vector>

#include "skiff/api/value.hpp"

namespace skiff::kind {

// A setting that needs no translation.
struct KnownSetting {
  const char* path;   // a glob(7) pattern for the field names, joined by dots
  const char* value;  // a pattern for its value
  // Why it has no effect: it concerns a program that skiff does not run, and does not change what
  // pods or clients of the API see. Null: skiff already behaves as the setting asks.
  const char* reason;
};

class Findings {
 public:
  // A finding that is repeated, as for each node, is recorded once.
  void refuse(std::string_view setting, std::string_view reason);
  void warn(std::string_view setting, std::string_view reason);
  // Refuses `setting` if `result` is an error. Returns whether it is not.
  bool check(std::string_view setting, const ResultBase& result);
  // Refuses each value in `rest` that is not `known`. Its path starts with `prefix`.
  void report_rest(const std::string& prefix, const api::Value& rest,
                   std::span<const KnownSetting> known);

  // Fails with bad_request and one line for each refusal.
  Result<void> result() const;
  const std::vector<std::string>& warnings() const { return warnings_; }

 private:
  std::vector<std::string> refusals_;
  std::vector<std::string> warnings_;
};

using FieldPath = std::initializer_list<std::string_view>;

// Removes and returns the field at `path` if it has this type. Otherwise returns null.
api::Value take(api::Value& document, FieldPath path, api::Value::Type type);
// The same for what scalar_text() accepts.
std::optional<std::string> take_text(api::Value& document, FieldPath path);

}  // namespace skiff::kind
