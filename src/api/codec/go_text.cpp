#include "codec/go_text.hpp"

#include <algorithm>

#include "skiff/api/patch.hpp"
#include "skiff/lib/base/text.hpp"

namespace skiff::api {

std::string_view go_type(const Value& v) {
  if (v.is_string()) return "string";
  if (v.is_bool()) return "bool";
  if (v.is_int()) return "int64";
  if (v.is_object()) return "map[string]interface {}";
  return v.is_array() ? "[]interface {}" : "float64";
}

std::string go_text(const Value& v, bool typed) {
  if (v.is_string() && !typed) return v.as_string();
  if (v.is_null()) return typed ? "interface {}(nil)" : "<nil>";
  if (!v.is_object() && !v.is_array()) return to_json(v);
  std::vector<std::string> parts;
  for (const Value& item : v.items()) parts.push_back(go_text(item, typed));
  for (const Member& m : v.members()) {
    parts.push_back((typed ? to_json(Value(m.name)) : std::string(m.name)) + ":" +
                    go_text(m.value, typed));
  }
  if (v.is_object()) std::sort(parts.begin(), parts.end());
  const std::string inner = join(parts, typed ? ", " : " ");
  if (typed) return std::string(go_type(v)) + "{" + inner + "}";
  return v.is_object() ? "map[" + inner + "]" : "[" + inner + "]";
}

std::string go_text(const Value& v) { return go_text(v, false); }

}  // namespace skiff::api
