// kubectl explain: the fields of a kind, as the server's OpenAPI document describes them.
#include <cstdio>
#include <sstream>

#include "describe/description.hpp"
#include "skiff/lib/base/print.hpp"
#include "verbs.hpp"

namespace skiff::kubectl {
namespace {

using api::Value;

// Lines of at most `width` columns, each after `indent` spaces.
std::string wrap_text(const std::string& text, std::size_t width, std::size_t indent) {
  std::string out;
  std::istringstream lines(text);
  for (std::string line; std::getline(lines, line);) {
    std::string row;
    for (const std::string& word : split_nonempty<std::string>(line, " \t\r\v\f")) {
      if (!row.empty() && row.size() + 1 + word.size() > width) {
        out += std::string(indent, ' ') + row + "\n";
        row.clear();
      }
      row += (row.empty() ? "" : " ") + word;
    }
    out += (row.empty() ? "" : std::string(indent, ' ') + row) + "\n";
  }
  return out;
}

class Explainer {
 public:
  explicit Explainer(const Value& document) : schemas_(document["components"]["schemas"]) {}

  const Value* find_kind(const api::Resource& r) const {
    for (const auto& [name, schema] : schemas_.members()) {
      for (const Value& gvk : schema["x-kubernetes-group-version-kind"].items()) {
        if (gvk["group"].as_string() == r.group && gvk["version"].as_string() == r.version &&
            gvk["kind"].as_string() == r.kind) {
          return &schema;
        }
      }
    }
    return nullptr;
  }

  // Resolves a $ref or a single-element allOf to the underlying schema.
  const Value& resolve(const Value& schema) const {
    if (const Value* ref = schema.find("$ref")) {
      const auto& path = ref->as_string();
      return resolve(schemas_[path.substr(path.rfind('/') + 1)]);
    }
    if (schema["allOf"].size() == 1 && !schema.has("properties")) {
      return resolve(schema["allOf"][std::size_t{0}]);
    }
    return schema;
  }

  // The same, but also descends to the elements of lists and maps.
  const Value& element_schema(const Value& schema) const {
    const Value& s = resolve(schema);
    if (s.has("items")) return element_schema(s["items"]);
    if (s["additionalProperties"].is_object()) return element_schema(s["additionalProperties"]);
    return s;
  }

  std::string type_of(const Value& schema) const {
    if (schema.has("items")) return "[]" + type_of(schema["items"]);
    if (schema["additionalProperties"].is_object()) {
      return "map[string]" + type_of(schema["additionalProperties"]);
    }
    if (schema["allOf"].size() == 1 && !schema.has("properties")) {
      return type_of(schema["allOf"][std::size_t{0}]);
    }
    if (const Value* ref = schema.find("$ref")) {
      const Value& resolved = resolve(schema);
      const auto& type = resolved["type"].as_string();
      if (!type.empty() && type != "object") return type;
      const auto& path = ref->as_string();
      return path.substr(path.rfind('.') + 1);
    }
    const auto& type = schema["type"].as_string();
    return type.empty() || type == "object" ? "Object" : type;
  }

  std::string fields(const Value& schema, std::size_t level, bool recursive,
                     std::vector<const Value*>& seen) const {
    const Value& s = element_schema(schema);
    if (std::find(seen.begin(), seen.end(), &s) != seen.end()) return "";
    seen.push_back(&s);
    std::string out;
    for (const auto& [name, unused] : sorted_entries(api::MapView<Value>(s["properties"]))) {
      const Value& field = s["properties"][name];
      const std::size_t indent = level * 2;
      out += std::string(indent, ' ') + name + "\t<" + type_of(field) + ">";
      for (const Value& required : s["required"].items()) {
        if (required.as_string() == name) out += " -required-";
      }
      out += enum_text(field, indent) + "\n";
      if (recursive) {
        out += fields(field, level + 1, true, seen);
        continue;
      }
      const auto& text = field["description"].as_string();
      out += wrap_text(text.empty() ? "<no description>" : text, 78 - indent, indent + 2) + "\n";
    }
    seen.pop_back();
    return out;
  }

  std::string description(const Value& schema) const {
    std::string out = schema["description"].as_string();
    if (!out.empty()) out += "\n";
    const Value& s = element_schema(schema);
    if (&s != &schema && !s["description"].as_string().empty()) {
      out += s["description"].as_string() + "\n";
    }
    return out.empty() ? "<empty>" : out;
  }

 private:
  static std::string enum_text(const Value& schema, std::size_t indent) {
    constexpr std::size_t kMaxValues = 4;
    const auto all = schema["enum"].items();
    if (all.empty()) return "";
    std::string out = "\n" + std::string(indent, ' ') + "enum: ";
    for (std::size_t i = 0; i < all.size(); ++i) {
      if (i == kMaxValues) return out + ", ....";
      const auto& word = all[i].as_string();
      out += (i == 0 ? "" : ", ") + (word.empty() ? std::string("\"\"") : word);
    }
    return out;
  }

  const Value& schemas_;
};

}  // namespace

Task<Result<int>> run_explain(Session* s) {
  if (s->request.arguments.size() != 1) {
    co_return bad_request("You must specify the type of resource to explain.");
  }
  if (!s->request.output.empty() && s->request.output != "plaintext")
    co_return bad_request("explain supports only -o plaintext");
  const std::vector<std::string_view> parts = split(s->request.arguments[0], '.');
  std::vector<std::string> path(parts.begin(), parts.end());
  if (path.size() > 1 && path.back().empty()) path.pop_back();
  const auto names = co_await find_name(s, path[0]);
  if (!names) {  // kubectl prints this one without "error: "
    print_err("{}\n", names.error().message);
    co_return 1;
  }
  const api::Resource& r = *names->front().resource;
  const std::string prefix = r.group.empty() ? "api/" : "apis/" + std::string(r.group) + "/";
  SKIFF_CO_TRY(const Value document,
               co_await s->get("/openapi/v3/" + prefix + std::string(r.version)));
  const Explainer explainer(document);
  const Value* schema = explainer.find_kind(r);
  if (schema == nullptr)
    co_return bad_request("GVR (" + std::string(r.plural) + ") not found in OpenAPI schema");
  std::string out;
  if (!r.group.empty()) out += "GROUP:      " + std::string(r.group) + "\n";
  out += "KIND:       " + std::string(r.kind) + "\nVERSION:    " + std::string(r.version) + "\n\n";
  for (std::size_t i = 1; i < path.size(); ++i) {
    schema = explainer.element_schema(*schema)["properties"].find(path[i]);
    if (schema == nullptr) co_return bad_request("field \"" + path[i] + "\" does not exist");
    if (i + 1 == path.size()) {
      out += "FIELD: " + path[i] + " <" + explainer.type_of(*schema) + ">\n\n\n";
    }
  }
  const std::string description_text = explainer.description(*schema);
  out += "DESCRIPTION:\n" + wrap_text(description_text, 76, 4) +
         (description_text.ends_with('\n') ? "    \n" : "");
  std::vector<const Value*> seen;
  const std::string fields = explainer.fields(*schema, 1, s->request.options.recursive, seen);
  if (!fields.empty()) out += "FIELDS:\n" + fields;
  print_out("{}\n", out);
  co_return 0;
}

}  // namespace skiff::kubectl
