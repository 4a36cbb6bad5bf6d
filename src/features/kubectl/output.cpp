#include "output.hpp"

#include <algorithm>

#include "go_template.hpp"
#include "kyaml.hpp"
#include "skiff/api/json_path.hpp"
#include "skiff/api/patch.hpp"
#include "skiff/api/views/meta.hpp"
#include "skiff/features/kubectl/flag_values.hpp"
#include "skiff/features/kubectl/session.hpp"
#include "skiff/lib/base/files.hpp"
#include "skiff/lib/base/terminal.hpp"
#include "skiff/lib/base/text.hpp"

namespace skiff::kubectl {
namespace {

using api::JsonPath;
using api::Value;

// `document` is any JSON value, to which an editor would add the missing fields.
void drop_managed_fields(Value& document) {
  if (Value* metadata = document.find("metadata")) metadata->erase("managedFields");
  if (Value* items = document.find("items"); items != nullptr && items->is_array()) {
    for (Value& item : items->mutable_items()) drop_managed_fields(item);
  }
}

std::string value_text(const Value& v) {
  return v.is_string() ? v.as_string() : api::to_json(api::with_sorted_keys(v));
}

// Literal text, a path, or a loop over the matches of a path.
struct TemplateNode {
  std::string text;
  std::optional<JsonPath> path;
  bool absolute = false;    // $: from the document's root, also in a loop
  bool is_current = false;  // {@}: the current element
  std::vector<TemplateNode> body;
  bool loop = false;
};

class JsonPathParser {
 public:
  explicit JsonPathParser(const std::string& text) : text_(text) {}

  Result<std::vector<TemplateNode>> parse(bool in_loop = false) {
    std::vector<TemplateNode> out;
    while (position_ < text_.size()) {
      if (text_[position_] != '{') {
        const std::size_t end = std::min(text_.find('{', position_), text_.size());
        out.push_back(TemplateNode{text_.substr(position_, end - position_)});
        position_ = end;
        continue;
      }
      SKIFF_TRY(const std::string action, take_action());
      if (action == "end") {
        if (!in_loop)
          return bad_request("error parsing jsonpath " + text_ + ", not in range, nothing to end");
        return out;
      }
      SKIFF_TRY(TemplateNode node, parse_action(action));
      out.push_back(std::move(node));
    }
    if (in_loop) return bad_request("error parsing jsonpath " + text_ + ", unclosed action");
    return out;
  }

 private:
  // Returns the text between { and }, allowing for quoted braces.
  Result<std::string> take_action() {
    char quote = 0;
    const std::size_t begin = ++position_;
    for (; position_ < text_.size(); ++position_) {
      const char c = text_[position_];
      if (quote != 0 && c == '\\') {
        ++position_;
      } else if (quote != 0) {
        if (c == quote) quote = 0;
      } else if (c == '"' || c == '\'') {
        quote = c;
      } else if (c == '}') {
        return std::string(trim(std::string_view(text_).substr(begin, position_++ - begin), " "));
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

  Result<TemplateNode> parse_action(const std::string& action) {
    if (action.size() > 1 && (action[0] == '"' || action[0] == '\'') &&
        action.find(action[0], 1) == action.size() - 1) {
      return TemplateNode{unquote(action)};
    }
    TemplateNode node;
    std::string path = action;
    if (path.starts_with("range ")) {
      node.loop = true;
      path = path.substr(path.find_first_not_of(' ', 6));
      SKIFF_TRY(node.body, parse(true));
    }
    node.absolute = path.starts_with('$');
    if (path.starts_with('$') || path.starts_with('@')) path.erase(0, 1);
    node.is_current = path.empty() || path == ".";
    if (!node.is_current) {
      auto parsed = parse_field_path(path);
      if (!parsed)
        return bad_request("error parsing jsonpath " + text_ + ", " + parsed.error().message);
      node.path = std::move(*parsed);
    }
    return node;
  }

  const std::string& text_;
  std::size_t position_ = 0;
};

Result<void> execute_nodes(const std::vector<TemplateNode>& nodes, const Value& root,
                           const Value& current, std::string& out) {
  for (const TemplateNode& node : nodes) {
    if (!node.path && !node.is_current) {
      out += node.text;
      continue;
    }
    const Value& from = node.absolute ? root : current;
    std::vector<const Value*> found = {&from};
    if (node.path) {
      SKIFF_TRY(found, node.path->evaluate(from));
    }
    for (std::size_t i = 0; i < found.size(); ++i) {
      if (node.loop) {
        SKIFF_CHECK(execute_nodes(node.body, root, *found[i], out));
      } else {
        out += (i == 0 ? "" : " ") + value_text(*found[i]);
      }
    }
  }
  return {};
}

// NAME:.metadata.name,IMAGE:.spec.containers[*].image
Result<std::string> custom_columns(const std::string& spec, const Value& document, bool headers) {
  std::vector<std::pair<std::string, JsonPath>> columns;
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
  for (const std::string& column : parts) {
    const std::size_t colon = column.find(':');
    if (colon == std::string::npos || colon == 0 || colon + 1 == column.size()) {
      return bad_request("unexpected custom-columns spec: " + column +
                         ", expected <header>:<json-path-expr>");
    }
    SKIFF_TRY(auto parsed, parse_field_path(column.substr(colon + 1)));
    columns.emplace_back(column.substr(0, colon), std::move(parsed));
  }
  std::vector<Row> rows;
  if (headers) {
    Row& header = rows.emplace_back();
    for (const auto& [name, path] : columns) header.push_back(name);
  }
  for (const Value& item : items_of(document)) {
    Row& row = rows.emplace_back();
    for (const auto& [name, path] : columns) {
      std::vector<std::string> cells;
      SKIFF_TRY(const auto found, path.evaluate(item));
      for (const Value* v : found) cells.push_back(api::go_text(*v));
      row.push_back(found.empty() ? "<none>" : join(cells, ","));
    }
  }
  return format_table(rows);
}

// Converts a line of headers and a line of paths to the form of custom_columns().
Result<std::string> read_columns_file(const std::string& file) {
  SKIFF_TRY(const std::string text, files::read(file));
  std::string_view rest = text;
  const auto headers = split_nonempty(next_token(rest, '\n'), " \t\r");
  const auto paths = split_nonempty(next_token(rest, '\n'), " \t\r");
  if (headers.size() != paths.size())
    return bad_request(file + ": expected a line of headers, and a line with a path for each");
  std::vector<std::string> columns;
  for (std::size_t i = 0; i < paths.size(); ++i)
    columns.push_back(fmt::format("{}:{}", headers[i], paths[i]));
  return join(columns, ",");
}

}  // namespace

std::span<const Value> items_of(const Value& document) {
  const Value& items = api::metav1::PartialObjectMetadataList(document).items().json();
  return items.is_array() ? items.items() : std::span(&document, 1);
}

std::string format_table(std::vector<Row> rows, std::vector<std::size_t>* saved_widths) {
  constexpr std::size_t kGap = 3;
  constexpr std::size_t kMinWidth = 6;
  for (Row& row : rows) {
    for (std::string& cell : row) cell = escape_controls(cell);  // this changes their widths
  }
  std::vector<std::size_t> local_widths;
  std::vector<std::size_t>& widths = saved_widths != nullptr ? *saved_widths : local_widths;
  for (const Row& row : rows) {
    widths.resize(std::max(widths.size(), row.size()), kMinWidth);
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

std::string go_json(Value value, int indent) {
  constexpr std::pair<std::string_view, std::string_view> kEscapes[] = {{"<", "\\u003c"},
                                                                        {">", "\\u003e"},
                                                                        {"&", "\\u0026"},
                                                                        {"\u2028", "\\u2028"},
                                                                        {"\u2029", "\\u2029"}};
  const std::string json = api::to_json(api::with_sorted_keys(std::move(value)), indent);
  const auto may_escape = [](char c) { return c == '<' || c == '>' || c == '&' || c == '\xE2'; };
  std::string out;
  out.reserve(json.size() + 1);
  for (std::string_view rest = json; !rest.empty();) {
    const std::string_view plain(rest.begin(), std::ranges::find_if(rest, may_escape));
    out += plain;
    rest.remove_prefix(plain.size());
    if (rest.empty()) break;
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
  if (name == "custom-columns-file") {
    SKIFF_TRY(const std::string columns, read_columns_file(argument));
    return resolve_format("custom-columns=" + columns, "");
  }
  if (name == "jsonpath-file" || name == "go-template-file") {
    name.resize(name.rfind('-'));
    auto text = files::read(argument);
    if (!text) return bad_request("error reading the template: " + text.error().message);
    argument = std::move(*text);
  }
  if (name != "jsonpath" && name != "go-template") {
    if (!template_flag.empty()) return bad_request("--template cannot be used with -o " + name);
    if (prints_documents(output)) SKIFF_CHECK(render(output, Value::object()));
    return output;
  }
  if (argument.empty()) return bad_request("template format specified but no template given");
  if (name == "jsonpath") SKIFF_CHECK(JsonPathParser(argument).parse());
  if (name == "go-template") SKIFF_CHECK(check_go_template(argument));
  return name + "=" + argument;
}

Result<std::string> execute_jsonpath(const std::string& text, const Value& document) {
  SKIFF_TRY(const auto nodes, JsonPathParser(text).parse());
  std::string out;
  SKIFF_CHECK(execute_nodes(nodes, document, document, out));
  return out;
}

Result<std::string> render(const std::string& format, Value document, bool show_managed_fields,
                           bool headers) {
  if (!show_managed_fields && lists_verb("json yaml kyaml", format)) drop_managed_fields(document);
  const std::size_t equals = format.find('=');
  const std::string name = format.substr(0, equals);
  const std::string argument = equals == std::string::npos ? "" : format.substr(equals + 1);
  if (name == "json") return go_json(std::move(document), 4) + "\n";
  if (name == "yaml") return api::to_yaml(document);
  if (name == "kyaml") return to_kyaml(document);
  if (name == "name") {
    std::string out;
    for (const Value& item : items_of(document)) {
      const api::metav1::PartialObjectMetadata object(item);
      const auto gv = api::GroupVersion::parse(object.api_version());
      if (!gv || object.kind().empty()) continue;
      api::Resource r;
      r.group = gv->group;
      r.kind = object.kind();
      out += display_name(r, object.name()) + "\n";
    }
    return out;
  }
  if (name == "custom-columns" && argument.empty()) {
    return bad_request("custom-columns format specified but no custom columns given");
  }
  if (name == "jsonpath") return execute_jsonpath(argument, document);
  if (name == "go-template") return execute_go_template(argument, document);
  if (name == "custom-columns") return custom_columns(argument, document, headers);
  return bad_request(
      "unable to match a printer suitable for the output format \"" + name +
      "\", allowed formats are: custom-columns,custom-columns-file,"
      "go-template,go-template-file,json,jsonpath,jsonpath-file,kyaml,name,wide,yaml");
}

std::string error_line(const Error& error) {
  const Code code = error.code;
  if (code == Code::bad_request || code == Code::unavailable) return "error: " + error.message;
  // The client makes errors with these codes too, and they are no reason that the server gave.
  const bool has_reason = code != Code::internal && code != Code::timeout && code != Code::canceled;
  std::string text =
      fmt::format("Error from server{}: {}",
                  has_reason ? fmt::format(" ({})", status_reason(code)) : "", error.message);
  if (code == Code::not_found || code == Code::already_exists || code == Code::conflict ||
      code == Code::forbidden)
    return text;
  for (const Cause& cause : error.details ? error.details->causes : std::vector<Cause>())
    if (error.message.find(cause.message) == std::string::npos)  // as in a webhook's denial
      text += fmt::format("\n* {}: {}", cause.field, cause.message);
  return text;
}

}  // namespace skiff::kubectl
