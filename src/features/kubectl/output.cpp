#include "output.hpp"

#include <algorithm>

#include "gotemplate/template.hpp"
#include "skiff/api/json_path.hpp"
#include "skiff/api/view.hpp"
#include "skiff/base/files.hpp"
#include "skiff/base/terminal.hpp"
#include "skiff/kubectl/session.hpp"

namespace skiff::kubectl {
namespace {

using api::JsonPath;
using api::Value;

// Go prints the members of objects it has no type for by name, and escapes HTML.
Value sorted(const Value& v) {
  if (v.is_array()) {
    Value out = Value::array();
    for (const Value& item : v.items()) out.push_back(sorted(item));
    return out;
  }
  if (!v.is_object()) return v;
  std::vector<const api::Member*> members;
  for (const api::Member& m : v.members()) members.push_back(&m);
  std::sort(members.begin(), members.end(),
            [](const api::Member* a, const api::Member* b) { return a->name < b->name; });
  Value out = Value::object();
  for (const api::Member* m : members) out.set(m->name, sorted(m->value));
  return out;
}

void drop_managed_fields(Value& document) {
  if (Value* metadata = document.find("metadata")) metadata->erase("managedFields");
  if (Value* items = document.find("items"); items != nullptr && items->is_array()) {
    for (Value& item : items->mutable_items()) drop_managed_fields(item);
  }
}

std::string plain(const Value& v) {
  return v.is_string() ? v.as_string() : api::to_json(sorted(v));
}

// One piece of a template: text, a path, or a loop over what a path finds.
struct Piece {
  std::string text;
  std::optional<JsonPath> path;
  bool absolute = false;  // $: from the document's top, also in a loop
  bool whole = false;     // {@}: the current element
  std::vector<Piece> body;
  bool loop = false;
};

class TemplateParser {
 public:
  explicit TemplateParser(const std::string& text) : text_(text) {}

  Result<std::vector<Piece>> parse(bool in_loop = false) {
    std::vector<Piece> out;
    while (at_ < text_.size()) {
      if (text_[at_] != '{') {
        const std::size_t end = std::min(text_.find('{', at_), text_.size());
        out.push_back(literal(text_.substr(at_, end - at_)));
        at_ = end;
        continue;
      }
      SKIFF_TRY(const std::string inside, take_braces());
      if (inside == "end") {
        if (!in_loop)
          return bad_request("error parsing jsonpath " + text_ + ", not in range, nothing to end");
        return out;
      }
      SKIFF_TRY(Piece piece, read(inside));
      out.push_back(std::move(piece));
    }
    if (in_loop) return bad_request("error parsing jsonpath " + text_ + ", unclosed action");
    return out;
  }

 private:
  static Piece literal(std::string text) {
    Piece piece;
    piece.text = std::move(text);
    return piece;
  }

  // Returns the text between { and }, allowing for quoted braces.
  Result<std::string> take_braces() {
    char quote = 0;
    const std::size_t begin = ++at_;
    for (; at_ < text_.size(); ++at_) {
      const char c = text_[at_];
      if (quote != 0 && c == '\\') {
        ++at_;
      } else if (quote != 0) {
        if (c == quote) quote = 0;
      } else if (c == '"' || c == '\'') {
        quote = c;
      } else if (c == '}') {
        std::string inside = text_.substr(begin, at_++ - begin);
        const std::size_t first = inside.find_first_not_of(' ');
        const std::size_t last = inside.find_last_not_of(' ');
        return first == std::string::npos ? "" : inside.substr(first, last - first + 1);
      }
    }
    return bad_request("error parsing jsonpath " + text_ + ", unclosed action");
  }

  static std::string unquote(const std::string& quoted) {
    std::string out;
    for (std::size_t i = 1; i + 1 < quoted.size(); ++i) {
      if (quoted[i] != '\\') {
        out += quoted[i];
        continue;
      }
      const char c = quoted[++i];
      out += c == 'n' ? '\n' : c == 't' ? '\t' : c == 'r' ? '\r' : c;
    }
    return out;
  }

  Result<Piece> read(const std::string& inside) {
    if (inside.size() > 1 && (inside[0] == '"' || inside[0] == '\'') &&
        inside.find(inside[0], 1) == inside.size() - 1) {
      return literal(unquote(inside));
    }
    Piece piece;
    std::string path = inside;
    if (path.starts_with("range ")) {
      piece.loop = true;
      path = path.substr(path.find_first_not_of(' ', 6));
      SKIFF_TRY(piece.body, parse(true));
    }
    piece.absolute = path.starts_with('$');
    if (path.starts_with('$') || path.starts_with('@')) path.erase(0, 1);
    piece.whole = path.empty() || path == ".";
    if (!piece.whole) {
      auto parsed = JsonPath::parse(path);
      if (!parsed)
        return bad_request("error parsing jsonpath " + text_ + ", " + parsed.error().message);
      piece.path = std::move(*parsed);
    }
    return piece;
  }

  const std::string& text_;
  std::size_t at_ = 0;
};

void fill(const std::vector<Piece>& pieces, const Value& top, const Value& here, std::string& out) {
  for (const Piece& piece : pieces) {
    if (!piece.path && !piece.whole) {
      out += piece.text;
      continue;
    }
    const Value& from = piece.absolute ? top : here;
    const auto found = piece.whole ? std::vector<const Value*>{&from} : piece.path->find(from);
    bool first = true;
    for (const Value* v : found) {
      if (piece.loop) {
        fill(piece.body, top, *v, out);
        continue;
      }
      if (!first) out += ' ';
      first = false;
      out += plain(*v);
    }
  }
}

std::span<const Value> items_of(const Value& document, const Value& alone) {
  return document["items"].is_array() ? document["items"].items() : std::span(&alone, 1);
}

// NAME:.metadata.name,IMAGE:.spec.containers[*].image
Result<std::string> custom_columns(const std::string& spec, const Value& document, bool headers) {
  std::vector<std::pair<std::string, JsonPath>> wanted;
  std::vector<std::string> parts;
  int depth = 0;
  std::string part;
  for (const char c : spec + ",") {  // commas inside of brackets belong to the path
    depth += c == '[' || c == '(' ? 1 : c == ']' || c == ')' ? -1 : 0;
    if (c == ',' && depth == 0) {
      parts.push_back(std::exchange(part, ""));
    } else {
      part += c;
    }
  }
  for (const std::string& one : parts) {
    const std::size_t colon = one.find(':');
    if (colon == std::string::npos || colon == 0 || colon + 1 == one.size()) {
      return bad_request("unexpected custom-columns spec: " + one +
                         ", expected <header>:<json-path-expr>");
    }
    std::string path = one.substr(colon + 1);
    if (path.starts_with('{')) path = path.substr(1, path.size() - 2);
    if (!path.starts_with('.') && !path.starts_with('[')) path.insert(0, ".");
    SKIFF_TRY(auto parsed, JsonPath::parse(path));
    wanted.emplace_back(one.substr(0, colon), std::move(parsed));
  }
  std::vector<Row> rows;
  if (headers) {
    Row& header = rows.emplace_back();
    for (const auto& [name, path] : wanted) header.push_back(name);
  }
  for (const Value& item : items_of(document, document)) {
    Row& row = rows.emplace_back();
    for (const auto& [name, path] : wanted) {
      std::string text;
      for (const Value* v : path.find(item)) text += (text.empty() ? "" : ",") + plain(*v);
      row.push_back(text.empty() ? "<none>" : text);
    }
  }
  return columns(rows);
}

}  // namespace

std::string columns(const std::vector<Row>& cells, std::vector<std::size_t>* remembered) {
  constexpr std::size_t kGap = 3;
  constexpr std::size_t kNarrowest = 6;
  std::vector<Row> rows = cells;
  for (Row& row : rows) {
    for (std::string& cell : row) cell = escape_controls(cell);  // this changes their widths
  }
  std::vector<std::size_t> own;
  std::vector<std::size_t>& widths = remembered != nullptr ? *remembered : own;
  for (const Row& row : rows) {
    widths.resize(std::max(widths.size(), row.size()), kNarrowest);
    for (std::size_t i = 0; i < row.size(); ++i) {
      widths[i] = std::max(widths[i], row[i].size() + kGap);
    }
  }
  std::string out;
  for (const Row& row : rows) {
    for (std::size_t i = 0; i < row.size(); ++i) {
      out += row[i];
      if (i + 1 < row.size()) out.append(widths[i] - row[i].size(), ' ');
    }
    out += '\n';
  }
  return out;
}

bool prints_documents(const std::string& format) { return !format.empty() && format != "wide"; }

std::string go_json(const Value& value, int indent) {
  constexpr std::pair<std::string_view, std::string_view> kEscapes[] = {{"<", "\\u003c"},
                                                                        {">", "\\u003e"},
                                                                        {"&", "\\u0026"},
                                                                        {"\u2028", "\\u2028"},
                                                                        {"\u2029", "\\u2029"}};
  const std::string json = api::to_json(sorted(value), indent);
  std::string out;
  for (std::string_view rest = json; !rest.empty();) {
    const auto* escape =
        std::ranges::find_if(kEscapes, [&](const auto& e) { return rest.starts_with(e.first); });
    const bool found = escape != std::end(kEscapes);
    out += found ? escape->second : rest.substr(0, 1);
    rest.remove_prefix(found ? escape->first.size() : 1);
  }
  return out;
}

Result<std::string> resolve_format(const std::string& output, const std::string& template_flag) {
  const std::size_t equals = output.find('=');
  std::string name = output.substr(0, equals);
  std::string argument = equals == std::string::npos ? template_flag : output.substr(equals + 1);
  if (name == "template" || (name.empty() && !argument.empty())) name = "go-template";
  if (name == "templatefile") name = "go-template-file";
  if (name == "go-template-file" || name == "jsonpath-file") {
    name.erase(name.rfind('-'));
    auto text = files::read(argument);
    if (!text) return bad_request("error reading the template: " + text.error().message);
    argument = std::move(*text);
  }
  if (name != "go-template" && name != "jsonpath") {
    if (!template_flag.empty()) return bad_request("--template cannot be used with -o " + name);
    if (prints_documents(output)) SKIFF_CHECK(render(output, Value::object()));
    return output;
  }
  if (argument.empty()) return bad_request("template format specified but no template given");
  if (name == "go-template") SKIFF_CHECK(gotemplate::check(argument));
  if (name == "jsonpath") SKIFF_CHECK(TemplateParser(argument).parse());
  return name + "=" + argument;
}

Result<std::string> fill_template(const std::string& text, const Value& document) {
  SKIFF_TRY(const auto pieces, TemplateParser(text).parse());
  std::string out;
  fill(pieces, document, document, out);
  return out;
}

Result<std::string> render(const std::string& format, const Value& given, bool managed,
                           bool headers) {
  Value document = given;
  if (!managed && (format == "json" || format == "yaml")) drop_managed_fields(document);
  const std::size_t equals = format.find('=');
  const std::string name = format.substr(0, equals);
  const std::string argument = equals == std::string::npos ? "" : format.substr(equals + 1);
  if (name == "json") return go_json(document, 4) + "\n";
  if (name == "yaml") return api::to_yaml(document);
  if (name == "name") {
    std::string out;
    for (const Value& item : items_of(document, document)) {
      const api::Resource* r = resource_of(item);
      if (r != nullptr) out += display_name(*r, api::ObjectView(item).name()) + "\n";
    }
    return out;
  }
  if ((name == "jsonpath" || name == "custom-columns") && argument.empty()) {
    return bad_request(name == "jsonpath"
                           ? "template format specified but no template given"
                           : "custom-columns format specified but no custom columns given");
  }
  if (name == "jsonpath") return fill_template(argument, document);
  if (name == "go-template") return gotemplate::execute(argument, document);
  if (name == "custom-columns") return custom_columns(argument, document, headers);
  return bad_request("unable to match a printer suitable for the output format \"" + name +
                     "\", allowed formats are: custom-columns,go-template,"
                     "go-template-file,json,jsonpath,jsonpath-file,name,wide,yaml");
}

}  // namespace skiff::kubectl
