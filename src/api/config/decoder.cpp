// Compares a configuration file with the declaration of its format.
#include <algorithm>
#include <cmath>
#include <optional>

#include <fmt/format.h>
#include "codec/yaml_located.hpp"
#include "codec/yaml_scalar.hpp"
#include "skiff/api/config_file.hpp"
#include "skiff/lib/base/files.hpp"
#include "skiff/lib/base/log.hpp"
#include "skiff/lib/base/text.hpp"

namespace skiff::api {
namespace {

constexpr std::string_view kEach = "$each";
constexpr std::string_view kWhen = "$when";
constexpr std::string_view kLenient = "$lenient";
constexpr std::string_view kOneOf = "is ";

// A place in the document, with the type that the format has for it.
struct Place {
  const Value* shape;
  const Place* parent = nullptr;
  std::string path = {};
  bool lenient = false;

  Place member(std::string_view key, const Value& type) const {
    return {&type, this, fmt::format("{}{}{}", path, path.empty() ? "" : ".", key), lenient};
  }
  Place item(std::size_t index, const Value& type) const {
    return {&type, this, fmt::format("{}[{}]", path, index), lenient};
  }
  std::string name() const { return path.empty() ? "the top level" : path; }
};

bool declares(const Value& shape, std::string_view key) {
  return !key.starts_with('$') && shape.has(key);
}

// The path from `shape` to the nearest mapping below it that has `key`.
std::optional<std::string> path_below(const Value& shape, std::string_view key) {
  std::vector<std::pair<const Value*, std::string>> queue = {{&shape, ""}};
  for (std::size_t next = 0; next < queue.size(); ++next) {
    const auto [type, path] = queue[next];
    if (next > 0 && declares(*type, key)) return path;
    for (const Value& item : type->items()) queue.emplace_back(&item, path + "[]");
    for (const auto& [name, member] : type->members()) {
      if (name == kWhen) continue;
      const std::string step = name == kEach ? "NAME" : std::string(name);
      queue.emplace_back(&member, fmt::format("{}{}{}", path, path.empty() ? "" : ".", step));
    }
  }
  return std::nullopt;
}

// Where `key` would be known: the nearest such place, looking below `place` first.
std::optional<std::string> right_place(const Place& place, std::string_view key) {
  for (const Place* at = &place; at != nullptr; at = at->parent) {
    if (declares(*at->shape, key)) return (at->path.empty() ? "at " : "under ") + at->name();
    const auto below = path_below(*at->shape, key);
    if (!below) continue;
    const bool needs_dot = !at->path.empty() && !below->starts_with('[');
    return fmt::format("under {}{}{}", at->path, needs_dot ? "." : "", *below);
  }
  return std::nullopt;
}

// The key of `shape` that `key` misspells, abbreviates or writes in another case, or "".
std::string likely_key(const Value& shape, std::string_view key) {
  constexpr std::size_t kShortestPrefix = 4;
  std::vector<std::string> keys;
  for (const Member& m : shape.members()) {
    if (iequals(m.name, key) && declares(shape, m.name)) return m.name;
    if (declares(shape, m.name)) keys.emplace_back(m.name);
  }
  if (std::string closest = closest_spelling(key, keys); !closest.empty()) return closest;
  for (const std::string& known : keys) {
    if (std::min(key.size(), known.size()) < kShortestPrefix) continue;
    if (known.starts_with(key) || key.starts_with(known)) return known;
  }
  return "";
}

std::string unknown_key_message(const Place& place, std::string_view key, std::size_t line) {
  std::string out = fmt::format("line {}: unknown key {}", line, to_json(Value(key)));
  if (!place.path.empty()) out += " in " + place.path;
  const std::string likely = likely_key(*place.shape, key);
  if (const auto right = right_place(place, key)) out += "; it belongs " + *right;
  if (!likely.empty()) out += fmt::format("; did you mean \"{}\"?", likely);
  return out;
}

Error wrong_type(const LocatedNode& node, const Place& place, std::string_view expected) {
  return bad_request(fmt::format("line {}: {}: expected {}", node.line(), place.name(), expected));
}

// The value that a scalar has in JSON, where 1.0 is an integer and infinity is no number.
Value typed_scalar(const LocatedNode& node) {
  constexpr double kLargestExactInteger = 0x1p53;
  if (!node.is_typed()) return node.content();
  Value value = resolve_yaml(node.content().as_string()).value;
  if (value.type() != Value::Type::number) return value;
  const double number = value.as_double();
  if (!std::isfinite(number)) return node.content();
  if (number != std::trunc(number) || std::abs(number) > kLargestExactInteger) return value;
  return static_cast<std::int64_t>(number);
}

Value unchecked(const LocatedNode& node) {
  const Value& content = node.content();
  if (!content.is_array() && !content.is_object()) return typed_scalar(node);
  Value out = content.is_array() ? Value::array() : Value::object();
  for (const Value& item : content.items()) out.push_back(unchecked(LocatedNode(item)));
  for (const auto& [key, member] : content.members()) out.set(key, unchecked(LocatedNode(member)));
  return out;
}

Result<Value> decode_scalar(const LocatedNode& node, const Place& place) {
  const std::string_view type = place.shape->as_string();
  const Value& text = node.content();
  if (type == "text" || type == "texts") {
    if (text.is_string()) return text;
    return wrong_type(node, place, type == "text" ? "a string" : "a value or a list of values");
  }
  if (type.starts_with(kOneOf)) {
    const auto allowed = split_nonempty<std::string>(type.substr(kOneOf.size()), " ");
    if (contains(allowed, text.as_string())) return text;
    return wrong_type(node, place, join(allowed, " or "));
  }
  Value value = typed_scalar(node);
  if (type == "string") {
    if (value.is_string()) return value;
    return wrong_type(node, place, text.is_string() ? "a string; put it in quotes" : "a string");
  }
  if (type == "bool") {
    if (value.is_bool()) return value;
    return wrong_type(node, place, "true or false, without quotes");
  }
  SKIFF_ENSURE(type == "int" || type == "number", "unknown type in a configuration format");
  if (value.is_int() || (type == "number" && value.is_number())) return value;
  return wrong_type(node, place, type == "int" ? "an integer" : "a number");
}

// `shape` with the keys that its $when adds for `mapping`.
Value shape_for(const Value& shape, const Value& mapping) {
  Value out = shape;
  for (const auto& [key, cases] : shape[kWhen].members()) {
    const Value* given = mapping.find(key);
    std::string value;
    if (given != nullptr) value = LocatedNode(*given).content().as_string().view();
    for (const auto& [name, type] : cases[value].members()) out.set(name, type);
  }
  return out;
}

class ShapeDecoder {
 public:
  Result<Value> decode(const LocatedNode& node, const Place& place) {
    const Value& shape = *place.shape;
    if (node.content().is_null()) return Value();
    if (shape.as_string() == "any") return unchecked(node);
    if (shape.is_array()) return decode_list(node, place, shape.items().front());
    if (shape.as_string() == "texts" && node.content().is_array())
      return decode_list(node, place, Value("text"));
    if (!shape.is_object()) return decode_scalar(node, place);
    if (!node.content().is_object()) return wrong_type(node, place, "a mapping");
    return shape.has(kEach) ? decode_map(node, place) : decode_fields(node, place);
  }

  // Fails with `message`, unless the format is lenient.
  Result<void> report(std::string message, bool lenient) {
    if (!lenient) return bad_request(std::move(message));
    warnings_.push_back(std::move(message));
    return {};
  }

  std::vector<std::string> take_warnings() { return std::move(warnings_); }

 private:
  Result<Value> decode_list(const LocatedNode& node, const Place& place, const Value& type) {
    if (!node.content().is_array()) return wrong_type(node, place, "a list");
    Value out = Value::array();
    std::size_t index = 0;
    for (const Value& item : node.content().items()) {
      SKIFF_TRY(Value value, decode(LocatedNode(item), place.item(index++, type)));
      if (!value.is_null() || type.as_string() != "text") out.push_back(std::move(value));
    }
    return out;
  }

  Result<Value> decode_map(const LocatedNode& node, const Place& place) {
    const Value& type = (*place.shape)[kEach];
    Value out = Value::object();
    for (const auto& [key, member] : node.content().members()) {
      const LocatedNode entry(member);
      // A key of the entries, or of a mapping around them, at the wrong depth.
      const auto right = type.is_object() ? right_place(place, key) : std::nullopt;
      Result<Value> value = decode(entry, place.member(key, type));
      if (!value && right) return bad_request(unknown_key_message(place, key, entry.line()));
      if (!value) return value;
      out.set(key, std::move(*value));
    }
    return out;
  }

  Result<Value> decode_fields(const LocatedNode& node, Place place) {
    const Value shape = shape_for(*place.shape, node.content());
    place.shape = &shape;
    place.lenient = place.lenient || shape.has(kLenient);
    Value out = Value::object();
    for (const auto& [key, member] : node.content().members()) {
      const LocatedNode field(member);
      if (!declares(shape, key)) {
        SKIFF_CHECK(report(unknown_key_message(place, key, field.line()), place.lenient));
        continue;
      }
      SKIFF_TRY(Value value, decode(field, place.member(key, shape[key])));
      if (!value.is_null()) out.set(key, std::move(value));
    }
    return out;
  }

  std::vector<std::string> warnings_;
};

// Files that were joined have a byte order mark where each of them began.
std::string without_byte_order_marks(std::string_view text) {
  std::vector<std::string> lines;
  for (const std::string_view line : split(text, '\n'))
    lines.emplace_back(line.substr(line.starts_with(kByteOrderMark) ? kByteOrderMark.size() : 0));
  return join(lines, "\n");
}

}  // namespace

ConfigFormat ConfigFormat::parse(std::string_view declaration) {
  return {parse_yaml(declaration).value()};
}

Result<DecodedConfig> decode_config(std::string_view bytes, const ConfigFormat& format) {
  SKIFF_TRY(const std::string text, decode_text(bytes));
  std::vector<std::string> repeated;
  SKIFF_TRY(auto documents, parse_yaml_located(without_byte_order_marks(text), &repeated));
  std::erase_if(documents, [](const Value& d) { return LocatedNode(d).content().is_null(); });
  DecodedConfig out;
  if (documents.empty()) return out;
  ShapeDecoder decoder;
  const bool lenient = format.shape.has(kLenient);
  if (documents.size() > 1) {
    SKIFF_CHECK(decoder.report(fmt::format("line {}: a second document; the file must have one",
                                           LocatedNode(documents[1]).line()),
                               lenient));
  }
  for (std::string& message : repeated) SKIFF_CHECK(decoder.report(std::move(message), lenient));
  const LocatedNode root(documents.front());
  SKIFF_TRY(out.document, decoder.decode(root, Place{&format.shape}));
  for (const auto& [key, member] : root.content().members())
    out.lines.emplace(key, LocatedNode(member).line());
  out.warnings = decoder.take_warnings();
  return out;
}

Result<Value> decode_config_file(std::string_view path, std::string_view bytes,
                                 const ConfigFormat& format) {
  SKIFF_TRY(DecodedConfig decoded, annotate(decode_config(bytes, format), path));
  for (const std::string& warning : decoded.warnings) {
    log::warn("settings", "ignoring a part of a file, as Kubernetes does",
              {{"problem", fmt::format("{}: {}", path, warning)}});
  }
  return std::move(decoded.document);
}

Result<Value> read_config_file(const std::string& path, const ConfigFormat& format) {
  SKIFF_TRY(const std::string bytes, files::read(path));
  return decode_config_file(path, bytes, format);
}

}  // namespace skiff::api
