// YAML to Value on libyaml's events, with an explicit stack. Semantics and error texts follow
// sigs.k8s.io/yaml (go-yaml v2, then JSON).
#include <yaml.h>

#include <algorithm>
#include <cmath>
#include <cstring>
#include <memory>
#include <optional>
#include <unordered_map>

#include "codec/json_text.hpp"
#include "codec/yaml_located.hpp"
#include "codec/yaml_scalar.hpp"
#include "field_reports.hpp"
#include "skiff/api/config_file.hpp"
#include "skiff/api/request_text.hpp"
#include "skiff/api/utf8.hpp"
#include "skiff/api/value.hpp"
#include "skiff/api/yaml_v3.hpp"
#include "skiff/lib/base/budget.hpp"
#include "skiff/lib/base/text.hpp"

namespace skiff::api {
namespace {

// Limit on alias expansion per stream, in values and 32-byte string chunks. It stops a billion
// laughs attack at about 25 MB.
constexpr std::size_t kMaxAliasExpansion = 250'000;
// libyaml visits every open flow collection for each token, so events are charged for their depth.
constexpr std::size_t kFreeNesting = 24;
constexpr std::size_t kMaxNestingCost = 16'000'000;
constexpr std::string_view kEscapedSlash = "\\/";
constexpr std::string_view kTagPrefix = "tag:yaml.org,2002:";

std::size_t expansion_cost(const Value& v) {
  std::size_t sum = 1 + v.as_string().size() / 32;
  for (const Value& child : v.items()) sum += expansion_cost(child);
  for (const Member& m : v.members()) sum += expansion_cost(m.value) + m.name.size() / 32;
  return sum;
}

// In go-yaml v2, `<<` sets its keys where it stands, like any other entry. In v3 and in YAML's
// specification, it only adds the keys that the mapping lacks.
// `located` is v3 with a LocatedNode in place of each value.
enum class Dialect : std::uint8_t { v2, v3, located };

// Upstream converts through JSON, where 1.0 is written as 1 and becomes an integer.
Value as_read_from_json(Value v) {
  if (v.type() != Value::Type::number || v.as_double() != std::trunc(v.as_double())) return v;
  if (v.as_double() == 0) return 0;
  const auto integer = parse_integer(to_json(v));
  return integer ? Value(*integer) : v;
}

bool has_infinity_or_nan(const Value& v) {
  return !std::isfinite(v.as_double()) || std::ranges::any_of(v.items(), has_infinity_or_nan) ||
         std::ranges::any_of(v.members(), has_infinity_or_nan, &Member::value);
}

// Text that go-yaml reads and libyaml refuses. Positions count characters.
struct LibyamlGap {
  enum class Kind : std::uint8_t {
    unknown_escape,  // in a double-quoted scalar
    trailing_colon,  // of a plain scalar within [] or {}
  };
  Kind kind;
  std::size_t scalar;
  std::size_t problem;
};

class Reader {
 public:
  Reader(std::string_view text, ParseLimits limits, std::vector<std::string>* duplicates,
         Dialect dialect);
  ~Reader() { yaml_parser_delete(&parser_); }
  Reader(const Reader&) = delete;
  Reader& operator=(const Reader&) = delete;

  // The next document; false at the end of the stream.
  Result<bool> next(Value& document);
  // After an error: where go-yaml may have continued.
  std::optional<LibyamlGap> gap() const;

 private:
  struct Frame {
    Value container;
    std::string anchor;
    bool is_flow = false;
    bool has_key = false;
    bool merging = false;  // the value to come belongs to `<<`
    std::string key;
    std::size_t line = 0;
    std::size_t key_line = 0;
    std::vector<Value> merges;
  };
  using Event = std::unique_ptr<yaml_event_t, void (*)(yaml_event_t*)>;

  Error parser_error() const;
  Error error(const yaml_event_t& event, std::string_view what) const;

  Result<void> handle(const yaml_event_t& event);
  Result<void> open(const yaml_event_t& event, bool is_object);
  Result<void> scalar(const yaml_event_t& event);
  Result<void> alias(const yaml_event_t& event);
  Result<YamlScalar> resolve(const yaml_event_t& event) const;
  Result<void> complete(const yaml_event_t& event, std::string anchor, YamlScalar node,
                        std::size_t line);
  Value value_of(YamlScalar node, std::size_t line) const;
  Result<void> take_key(const yaml_event_t& event, const YamlScalar& node);
  Result<void> take_merge(const yaml_event_t& event, Value v);
  void set_member(Frame& frame, std::string_view key, Value v);
  Result<void> define_anchor(const yaml_event_t& event, const std::string& anchor,
                             const YamlScalar& node);
  static void merge_in(Frame& frame);

  yaml_parser_t parser_{};
  ParseLimits limits_;
  std::vector<std::string>* duplicates_;
  Dialect dialect_;
  std::vector<Frame> frames_;
  std::unordered_map<std::string, std::optional<YamlScalar>> anchors_;  // empty: still open
  std::size_t expansion_ = 0;
  Budget nesting_{kMaxNestingCost};
  std::optional<Value> root_;
  std::optional<Error> not_finite_;  // counts unless a repeated key replaces the value
};

Reader::Reader(std::string_view text, ParseLimits limits, std::vector<std::string>* duplicates,
               Dialect dialect)
    : limits_(limits), duplicates_(duplicates), dialect_(dialect) {
  SKIFF_ENSURE(yaml_parser_initialize(&parser_) == 1, "no memory for a YAML parser");
  if (text.empty()) text = "";  // libyaml requires a non-null pointer
  yaml_parser_set_input_string(&parser_, reinterpret_cast<const unsigned char*>(text.data()),
                               text.size());
}

// Matches go-yaml's line numbers, which differ by one between scanner and parser errors. Those of
// `located` are exact.
Error Reader::parser_error() const {
  std::size_t line = 0;
  if (dialect_ == Dialect::located) {
    line = parser_.problem_mark.line + 1;
  } else if (parser_.problem_mark.line != 0) {
    line = parser_.problem_mark.line + (parser_.error == YAML_SCANNER_ERROR ? 1 : 0);
  } else if (parser_.context_mark.line != 0) {
    line = parser_.context_mark.line;
  }
  std::string where = line != 0 ? fmt::format("line {}: ", line) : "";
  return Error{Code::bad_request, "yaml: " + where +
                                      (parser_.problem != nullptr ? parser_.problem
                                                                  : "unknown problem parsing YAML "
                                                                    "content")};
}

std::optional<LibyamlGap> Reader::gap() const {
  const std::string_view problem = parser_.problem != nullptr ? parser_.problem : "";
  const bool escape = problem == "found unknown escape character";
  if (!escape && problem != "found unexpected ':'") return std::nullopt;
  return LibyamlGap{escape ? LibyamlGap::Kind::unknown_escape : LibyamlGap::Kind::trailing_colon,
                    parser_.context_mark.index, parser_.problem_mark.index};
}

Error Reader::error(const yaml_event_t& event, std::string_view what) const {
  return bad_request(fmt::format("yaml: line {}: {}", event.start_mark.line + 1, what));
}

Result<bool> Reader::next(Value& document) {
  root_.reset();
  not_finite_.reset();
  anchors_.clear();
  for (;;) {
    yaml_event_t raw{};
    if (yaml_parser_parse(&parser_, &raw) != 1) return parser_error();
    const Event event(&raw, yaml_event_delete);
    if (raw.type == YAML_NO_EVENT || raw.type == YAML_STREAM_END_EVENT) return false;
    if (raw.type == YAML_DOCUMENT_END_EVENT) {
      document = root_ ? std::move(*root_) : Value();
      if (not_finite_ && has_infinity_or_nan(document)) return *not_finite_;
      return true;
    }
    if (frames_.size() > kFreeNesting && !nesting_.spend(frames_.size() - kFreeNesting)) {
      return error(raw, "document contains too many deeply nested values; use JSON");
    }
    SKIFF_CHECK(handle(raw));
  }
}

Result<void> Reader::handle(const yaml_event_t& event) {
  switch (event.type) {
    case YAML_DOCUMENT_START_EVENT: {
      const auto* version = event.data.document_start.version_directive;
      if (version && version->minor != 1) return error(event, "only %YAML 1.1 is supported");
      return {};
    }
    case YAML_MAPPING_START_EVENT:
      return open(event, true);
    case YAML_SEQUENCE_START_EVENT:
      return open(event, false);
    case YAML_SCALAR_EVENT:
      return scalar(event);
    case YAML_ALIAS_EVENT:
      return alias(event);
    case YAML_MAPPING_END_EVENT:
    case YAML_SEQUENCE_END_EVENT: {
      Frame frame = std::move(frames_.back());
      frames_.pop_back();
      if (event.type == YAML_MAPPING_END_EVENT) merge_in(frame);
      // A node within has taken the name.
      if (!frame.anchor.empty() && anchors_.at(frame.anchor)) frame.anchor.clear();
      return complete(event, std::move(frame.anchor), {YamlTag::string, std::move(frame.container)},
                      frame.line);
    }
    default:
      return {};
  }
}

Result<void> Reader::open(const yaml_event_t& event, bool is_object) {
  if (frames_.size() >= limits_.max_depth) {
    return error(event, fmt::format("exceeded max depth of {}", limits_.max_depth));
  }
  if (!frames_.empty()) {
    const Frame& parent = frames_.back();
    if (parent.container.is_object() && !parent.has_key && !parent.merging) {
      return error(event, is_object ? "invalid map key: a map" : "invalid map key: a list");
    }
  }
  Frame frame;
  frame.line = event.start_mark.line + 1;
  frame.container = is_object ? Value::object() : Value::array();
  frame.is_flow = is_object ? event.data.mapping_start.style == YAML_FLOW_MAPPING_STYLE
                            : event.data.sequence_start.style == YAML_FLOW_SEQUENCE_STYLE;
  const auto* anchor =
      is_object ? event.data.mapping_start.anchor : event.data.sequence_start.anchor;
  if (anchor != nullptr) {
    frame.anchor = reinterpret_cast<const char*>(anchor);
    anchors_[frame.anchor] = std::nullopt;
  }
  frames_.push_back(std::move(frame));
  return {};
}

Result<YamlScalar> Reader::resolve(const yaml_event_t& event) const {
  const auto& s = event.data.scalar;
  const std::string_view text(reinterpret_cast<const char*>(s.value), s.length);
  if (s.tag == nullptr) {
    if (s.plain_implicit == 0) return YamlScalar{YamlTag::string, text};
    return resolve_yaml(text);
  }
  const std::string_view tag(reinterpret_cast<const char*>(s.tag));
  if (s.plain_implicit != 0 && text == "<<") return YamlScalar{YamlTag::merge, text};  // "! <<"
  if (!tag.starts_with(kTagPrefix)) return YamlScalar{YamlTag::string, text};
  const std::string_view kind = tag.substr(kTagPrefix.size());
  if (kind == "merge" && text == "<<") return YamlScalar{YamlTag::merge, text};
  if (kind == "binary") {
    auto bytes = base64_decode(text);
    if (!bytes) return error(event, "!!binary value contains invalid base64 data");
    return YamlScalar{YamlTag::string, replace_invalid_utf8(*bytes)};
  }
  if (kind != "bool" && kind != "int" && kind != "float" && kind != "null" && kind != "timestamp") {
    return YamlScalar{YamlTag::string, text};
  }
  YamlScalar node = resolve_yaml(text);
  const std::string wanted = "!!" + std::string(kind);
  if (kind == "float" && node.value.is_int())
    return YamlScalar{YamlTag::number, node.value.as_double()};
  if (name_of(node.tag) != wanted) {
    return error(event, "cannot decode " + std::string(name_of(node.tag)) + " `" +
                            std::string(text) + "` as a " + wanted);
  }
  return node;
}

Result<void> Reader::scalar(const yaml_event_t& event) {
  const auto& s = event.data.scalar;
  if (!frames_.empty() && frames_.back().is_flow && s.style == YAML_PLAIN_SCALAR_STYLE &&
      std::memchr(s.value, '?', s.length) != nullptr) {
    return error(event, "found '?' in a value within [] or {}; put the value in quotes");
  }
  SKIFF_TRY(YamlScalar node, resolve(event));
  if (dialect_ == Dialect::located && (node.value.is_bool() || node.value.is_number()))
    node.value = std::string_view(reinterpret_cast<const char*>(s.value), s.length);
  std::string anchor;
  if (event.data.scalar.anchor != nullptr) {
    anchor = reinterpret_cast<const char*>(event.data.scalar.anchor);
  }
  if (const double v = node.value.as_double(); !std::isfinite(v) && !not_finite_) {
    not_finite_ = error(event, std::string("json: unsupported value: ") + (std::isnan(v) ? "NaN"
                                                                           : v > 0       ? "+Inf"
                                                                                         : "-Inf"));
  }
  return complete(event, std::move(anchor), std::move(node), event.start_mark.line + 1);
}

Result<void> Reader::alias(const yaml_event_t& event) {
  const std::string name(reinterpret_cast<const char*>(event.data.alias.anchor));
  const auto found = anchors_.find(name);
  if (found == anchors_.end()) return error(event, "unknown anchor '" + name + "' referenced");
  if (!found->second) return error(event, "anchor '" + name + "' value contains itself");
  expansion_ += expansion_cost(found->second->value);
  if (expansion_ > kMaxAliasExpansion) return error(event, "document contains excessive aliasing");
  if (frames_.size() + found->second->value.depth() > limits_.max_depth) {
    return error(event, fmt::format("exceeded max depth of {}", limits_.max_depth));
  }
  return complete(event, {}, *found->second, event.start_mark.line + 1);
}

Result<void> Reader::define_anchor(const yaml_event_t& event, const std::string& anchor,
                                   const YamlScalar& node) {
  expansion_ += expansion_cost(node.value);
  if (expansion_ > kMaxAliasExpansion) return error(event, "document contains excessive aliasing");
  anchors_[anchor] = node;
  return {};
}

Value Reader::value_of(YamlScalar node, std::size_t line) const {
  if (dialect_ != Dialect::located) return as_read_from_json(std::move(node.value));
  const bool is_typed =
      node.tag == YamlTag::boolean || node.tag == YamlTag::integer || node.tag == YamlTag::number;
  return LocatedNode::make(std::move(node.value), line, is_typed);
}

// A node has ended: it is a key, a value or an element of the container around it, or the document.
Result<void> Reader::complete(const yaml_event_t& event, std::string anchor, YamlScalar node,
                              std::size_t line) {
  if (!anchor.empty()) SKIFF_CHECK(define_anchor(event, anchor, node));
  if (frames_.empty()) {
    root_ = value_of(std::move(node), line);
    return {};
  }
  Frame& frame = frames_.back();
  if (frame.container.is_array()) {
    frame.container.push_back(value_of(std::move(node), line));
    return {};
  }
  if (frame.merging) return take_merge(event, std::move(node.value));
  if (!frame.has_key) return take_key(event, node);
  set_member(frame, frame.key, value_of(std::move(node), frame.key_line));
  frame.has_key = false;
  return {};
}

Result<void> Reader::take_key(const yaml_event_t& event, const YamlScalar& node) {
  Frame& frame = frames_.back();
  frame.key_line = event.start_mark.line + 1;
  if (node.tag == YamlTag::merge && event.type == YAML_SCALAR_EVENT) {
    frame.merging = true;
    return {};
  }
  const Value& v = node.value;
  if (v.is_null()) return error(event, "unsupported map key of type null");
  if (v.is_array() || v.is_object()) return error(event, "invalid map key: not a scalar");
  if (v.is_string()) {
    frame.key = v.as_string().view();
  } else if (node.tag == YamlTag::number) {
    frame.key = go_float_text(v.as_double(), true);  // sigs.k8s.io/yaml: as a 32-bit float
  } else if (v.type() == Value::Type::number) {
    return error(event, "unsupported map key of type uint64");
  } else {
    frame.key = to_json(v);
  }
  frame.has_key = true;
  return {};
}

void Reader::set_member(Frame& frame, std::string_view key, Value v) {
  Value* existing = frame.container.find(key);
  if (existing == nullptr) {
    frame.container.set(key, std::move(v));
    return;
  }
  *existing = std::move(v);
  if (can_add_report(duplicates_)) {
    duplicates_->push_back(
        fmt::format("line {}: key {} already set in map", frame.key_line, to_json(Value(key))));
  }
}

// `<<` takes a map or a list of maps, the earlier ones of which win.
Result<void> Reader::take_merge(const yaml_event_t& event, Value v) {
  Frame& frame = frames_.back();
  frame.merging = false;
  std::vector<Value> sources;
  if (event.type == YAML_SEQUENCE_END_EVENT) {  // not an alias of a list
    sources = std::move(v.mutable_items());
    if (dialect_ == Dialect::located) {
      for (Value& source : sources) source = Value(LocatedNode(source).content());
    }
  } else {
    sources.push_back(std::move(v));
  }
  if (!std::ranges::all_of(sources, &Value::is_object))
    return error(event, "map merge requires map or sequence of maps as the value");
  if (dialect_ != Dialect::v2) {
    std::ranges::move(sources, std::back_inserter(frame.merges));
    return {};
  }
  for (auto source = sources.rbegin(); source != sources.rend(); ++source) {
    for (Member& m : source->mutable_members()) set_member(frame, m.name, std::move(m.value));
  }
  return {};
}

void Reader::merge_in(Frame& frame) {
  for (Value& source : frame.merges) {
    for (Member& m : source.mutable_members()) {
      if (!frame.container.has(m.name)) frame.container.set(m.name, std::move(m.value));
    }
  }
}

Result<std::vector<Value>> read_documents(Reader& reader) {
  std::vector<Value> documents;
  for (;;) {
    Value document;
    SKIFF_TRY(const bool more, reader.next(document));
    if (!more) return documents;
    if (!document.is_null()) documents.push_back(std::move(document));
  }
}

// The offset of the byte that follows `characters` characters.
std::size_t byte_offset(std::string_view text, std::size_t characters) {
  std::size_t at = text.starts_with(kByteOrderMark) ? kByteOrderMark.size() : 0;
  for (; at < text.size() && (characters > 0 || (text[at] & 0xC0) == 0x80); ++at) {
    if ((text[at] & 0xC0) != 0x80) --characters;
  }
  return at;
}

// Puts quotes around the plain scalar from `start` to `colon`. Both styles fold lines alike.
bool quote_scalar(std::string& text, std::size_t start, std::size_t colon) {
  if (colon >= text.size() || text[colon] != ':') return false;
  std::string quoted = "'";
  for (std::size_t at = start; at <= colon; ++at) quoted.append(text[at] == '\'' ? 2 : 1, text[at]);
  text.replace(start, colon + 1 - start, quoted + "'");
  return true;
}

// Replaces each \' by ' in the double-quoted string at `start`. Returns false if there is none.
bool unescape_apostrophes(std::string& text, std::size_t start) {
  if (start >= text.size() || text[start] != '"') return false;
  std::string content;
  std::size_t end = start + 1;
  for (; end < text.size() && text[end] != '"'; ++end) {
    if (text[end] == '\\' && end + 1 < text.size() && text[++end] != '\'') content += '\\';
    content += text[end];
  }
  const std::size_t size = end - start - 1;
  text.replace(start + 1, size, content);
  return content.size() != size;
}

// go-yaml knows the escape \' and reads [a:, b], and libyaml does neither. Only a parser can find
// those places, so the text is read again after the repair of each.
template <class Read>
auto read_yaml(std::string_view text, ParseLimits limits, std::vector<std::string>* duplicates,
               Dialect dialect, Read read) {
  const std::size_t reported = duplicates ? duplicates->size() : 0;
  Budget reread(limits.max_bytes);
  for (std::string repaired;; text = repaired) {
    Reader reader(text, limits, duplicates, dialect);
    auto result = read(reader);
    const auto gap = reader.gap();
    if (!gap || !reread.spend(gap->problem + text.size() / 16)) return result;
    if (repaired.empty()) repaired = text;
    const std::size_t start = byte_offset(repaired, gap->scalar);
    const bool changed = gap->kind == LibyamlGap::Kind::unknown_escape
                             ? unescape_apostrophes(repaired, start)
                             : quote_scalar(repaired, start, byte_offset(repaired, gap->problem));
    if (!changed) return result;
    if (duplicates) duplicates->resize(reported);
  }
}

// go-yaml v2 lacks the escape \/ of libyaml. To tell where it is an escape, the text is read again
// with one that neither knows.
template <class Read>
auto read_yaml_v2(std::string_view text, ParseLimits limits, std::vector<std::string>* duplicates,
                  Read read) {
  auto result = read_yaml(text, limits, duplicates, Dialect::v2, read);
  std::size_t at = text.find(kEscapedSlash);
  if (!result || at == text.npos) return result;
  std::string probe(text);
  for (; at != text.npos; at = text.find(kEscapedSlash, at + 1)) probe[at + 1] = 'q';
  if (auto probed = read_yaml(probe, limits, nullptr, Dialect::v2, read); !probed) return probed;
  return result;
}

// Upstream's programs read a file that is JSON without their YAML parser. Null for other text.
Value read_json_with_escaped_slash(std::string_view text, ParseLimits limits) {
  if (text.find(kEscapedSlash) == text.npos) return {};
  Result<Value> parsed = parse_json(text, limits);
  return parsed ? std::move(*parsed) : Value();
}

Result<Value> read_first_document(Reader& reader) {
  Value document;
  SKIFF_CHECK(reader.next(document));
  return document;
}

// kubectl splits a file into lines before it parses it. So the last line gets a line break, which a
// block scalar keeps, and a comment may follow a separator without a space. Each document may have
// a byte order mark, as in files that were joined.
std::string as_split_by_kubectl(std::string_view text) {
  std::string out;
  out.reserve(text.size() + 1);
  for (bool is_first = true; !text.empty();) {
    std::string_view line = next_token(text, '\n');
    if (line.starts_with(kByteOrderMark)) {
      const std::string_view rest = line.substr(kByteOrderMark.size());
      if (is_first || rest.starts_with("---")) line = rest;
    }
    is_first = line.starts_with("---");
    out.append(line.starts_with("---#") ? "---" : line) += '\n';
  }
  return out;
}

bool has_fraction(const Value& v) {
  return v.type() == Value::Type::number || std::ranges::any_of(v.items(), has_fraction) ||
         std::ranges::any_of(v.members(), has_fraction, &Member::value);
}

// Client libraries send server-side applies as JSON, for which libyaml takes much longer than
// the JSON parser. Returns null for other text, and for what YAML reads or reports differently.
Value read_if_json(std::string_view text, ParseLimits limits) {
  if (!text.starts_with('{')) return {};
  // Line breaks and control characters that only YAML has, and escapes that it lacks.
  for (const char* special :
       {"\x7F", "\xC2", "\xE2\x80\xA8", "\xE2\x80\xA9", "\xEF", "\\ud", "\\uD", "\\/"}) {
    if (text.find(special) != text.npos) return {};
  }
  limits.max_depth = std::min(limits.max_depth, 2 * kFreeNesting);
  std::vector<std::string> duplicates;
  Result<Value> parsed = parse_json(text, limits, &duplicates);
  return parsed && duplicates.empty() && !has_fraction(*parsed) ? std::move(*parsed) : Value();
}

Result<void> check_size(std::string_view text, ParseLimits limits) {
  if (text.size() <= limits.max_bytes) return {};
  return Error{Code::too_large,
               fmt::format("Request entity too large: limit is {}", limits.max_bytes)};
}

Result<Value> parse_as_go_yaml(std::string_view text, ParseLimits limits,
                               std::vector<std::string>* duplicate_fields) {
  SKIFF_CHECK(check_size(text, limits));
  Value document = read_if_json(text, limits);
  if (!document.is_null()) return document;
  return read_yaml_v2(text, limits, duplicate_fields, read_first_document);
}

}  // namespace

Result<Value> parse_yaml(std::string_view text, ParseLimits limits,
                         std::vector<std::string>* duplicate_fields) {
  SKIFF_CHECK(check_size(text, limits));
  const Result<std::string> decoded = annotate(decode_text(text), "yaml");
  if (decoded) text = *decoded;
  Result<Value> parsed =
      decoded ? parse_as_go_yaml(text, limits, duplicate_fields) : decoded.error();
  if (parsed) return parsed;
  if (Value json = read_json_with_escaped_slash(text, limits); !json.is_null()) return json;
  return parsed;
}

Result<Value> parse_yaml_request(std::string_view text,
                                 std::vector<std::string>* duplicate_fields) {
  return parse_as_go_yaml(text, {}, duplicate_fields);
}

Result<Value> parse_yaml_v3(std::string_view text, std::vector<std::string>* duplicate_fields) {
  SKIFF_CHECK(check_size(text, {}));
  return read_yaml(text, {}, duplicate_fields, Dialect::v3, read_first_document);
}

Result<std::vector<Value>> parse_yaml_located(std::string_view text,
                                              std::vector<std::string>* duplicate_fields) {
  SKIFF_CHECK(check_size(text, {}));
  return read_yaml(text, {}, duplicate_fields, Dialect::located, read_documents);
}

Result<std::vector<Value>> parse_yaml_stream(std::string_view text, ParseLimits limits) {
  SKIFF_CHECK(check_size(text, limits));
  const Result<std::string> decoded = annotate(decode_text(text), "yaml");
  if (decoded) text = *decoded;
  if (Value json = read_json_with_escaped_slash(text, limits); !json.is_null())
    return std::vector<Value>{std::move(json)};
  if (!decoded) return decoded.error();
  return read_yaml_v2(as_split_by_kubectl(text), limits, nullptr, read_documents);
}

}  // namespace skiff::api
