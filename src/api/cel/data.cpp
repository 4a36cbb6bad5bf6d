#include "cel/data.hpp"

#include <cmath>

#include "cel/functions.hpp"
#include "skiff/api/codec.hpp"
#include "skiff/lib/base/loop_allowance.hpp"
#include "skiff/lib/base/step_limit.hpp"
#include "skiff/lib/base/text.hpp"

namespace skiff::api::cel {
namespace {

struct Escape {
  std::string_view escaped_form;
  std::string_view original;
};
constexpr Escape kEscapes[] = {
    {"__underscores__", "__"}, {"__dot__", "."}, {"__dash__", "-"}, {"__slash__", "/"}};

std::optional<double> number(const Data& d) {
  if (const auto* i = d.get<std::int64_t>()) return static_cast<double>(*i);
  if (const auto* u = d.get<Unsigned>()) return static_cast<double>(u->value);
  if (const auto* f = d.get<double>()) return *f;
  return std::nullopt;
}

std::uint64_t magnitude(const Data& d) {
  const auto* u = d.get<Unsigned>();
  return u ? u->value : static_cast<std::uint64_t>(*d.get<std::int64_t>());
}

template <class T>
int order(const T& a, const T& b) {
  return a < b ? -1 : b < a ? 1 : 0;
}

thread_local WorkMeter* work_meter = nullptr;  // NOLINT: the functions on values have no context

void charge_visit(std::size_t bytes = 0) {
  constexpr std::size_t kVisit = 32;
  WorkMeter::charge(kVisit + bytes);
}

const Data& charged(const Data& d) {
  charge_visit(text_bytes(d));
  return d;
}

// The depth of a container that has `element`.
int container_depth(const Data& element) {
  constexpr int kMaxValueDepth = 250;
  int depth = 0;
  if (const auto* list = element.get<List>()) depth = list->depth;
  if (const auto* map = element.get<Map>()) depth = map->depth;
  if (const auto* optional = element.get<Optional>()) depth = optional->depth;
  if (depth == kMaxValueDepth) throw WorkMeter::Exceeded();
  return depth + 1;
}

Data list_with_schema(std::vector<Data> items, const Value* schema) {
  int depth = 1;
  for (const Data& item : items) depth = std::max(depth, container_depth(item));
  return Data(List{std::make_shared<const std::vector<Data>>(std::move(items)), schema, depth});
}

std::shared_ptr<const Data> share(Data d) { return std::make_shared<const Data>(std::move(d)); }

Data parse_formatted_string(const String& text, std::string_view format) {
  if (format == "duration") {
    if (const auto duration = parse_schema_duration(text)) return Data(*duration);
  } else if (format == "date-time" || format == "date") {
    if (const auto time = parse_timestamp(format == "date" ? text + "T00:00:00Z" : text))
      return Data(*time);
    // 0.1.0 stored times without a zone, which upstream reads as UTC.
    if (const auto time = parse_timestamp(text + "Z")) return Data(*time);
  } else if (format == "byte") {
    if (auto bytes = base64_decode(text)) return Data(Bytes{std::move(*bytes)});
  }
  return Data(std::string(text));
}

const Value* member_schema(const Json& object, std::string_view name) {
  if (object.schema == nullptr) return nullptr;
  const Value* property = (*object.schema)["properties"].find(name);
  return property != nullptr ? property : object.schema->find("additionalProperties");
}

// The schema of a set or map list, whose order is irrelevant; else null.
const Value* unordered_schema(const Data& list) {
  const Value* schema = list.is<Json>() ? list.get<Json>()->schema : list.get<List>()->schema;
  if (schema == nullptr) return nullptr;
  const auto& type = (*schema)["x-kubernetes-list-type"].as_string();
  return type == "set" || type == "map" ? schema : nullptr;
}

// Returns the key that identifies a list element.
std::string identity(const Value& schema, const Data& item) {
  const Value json = to_json_value(item);
  std::string out;
  for (const Value& key : schema["x-kubernetes-list-map-keys"].items()) {
    charge_visit();
    out += to_json(json[key.as_string()]) + ',';
  }
  return out.empty() ? to_json(json) : out;
}

bool equal_lists(const Data& a, const Data& b) {
  if (size_of(a) != size_of(b)) return false;
  const std::vector<Data> x = items_of(a), y = items_of(b);
  const Value* schema = unordered_schema(a);
  if (schema == nullptr) return std::ranges::equal(x, y, equal);
  std::map<std::string, const Data*> others;
  for (const Data& item : y) others.emplace(identity(*schema, item), &item);
  return std::ranges::all_of(x, [&](const Data& item) {
    const auto other = others.find(identity(*schema, item));
    return other != others.end() && equal(item, *other->second);
  });
}

}  // namespace

WorkMeter::WorkMeter(std::uint64_t cost_limit) noexcept
    : left_(cost_limit * kPerCostUnit), outer_(std::exchange(work_meter, this)) {}

WorkMeter::~WorkMeter() { work_meter = outer_; }

void WorkMeter::charge(std::size_t work) {
  if (work_meter == nullptr) return;
  StepLimit::check_time();
  const bool enough = work <= work_meter->left_;
  work_meter->left_ = enough ? work_meter->left_ - work : 0;
  if (!enough) throw Exceeded();
  LoopAllowance::charge(work);
}

std::size_t text_bytes(const Data& d) {
  if (const auto* text = d.get<std::string>()) return text->size();
  if (const auto* bytes = d.get<Bytes>()) return bytes->value.size();
  const auto* opaque = d.get<std::shared_ptr<const Opaque>>();
  if (opaque == nullptr) return 0;
  std::size_t size = (*opaque)->text.size();
  for (const auto& [name, part] : (*opaque)->parts) size += part.size();
  return size;
}

Data from_json(const Value& value, const Value* schema) {
  charge_visit(value.as_string().size());
  switch (value.type()) {
    case Value::Type::null:
      return {};
    case Value::Type::boolean:
      return Data(value.as_bool());
    case Value::Type::integer:
      if (schema && (*schema)["type"].as_string() == "number") return Data(value.as_double());
      return Data(value.as_int());
    case Value::Type::number:
      // As upstream, 1.0 is no integer here, although the schema accepts it.
      if (schema && ((*schema)["type"].as_string() == "integer" ||
                     (*schema)["x-kubernetes-int-or-string"].as_bool()))
        return make_opaque({Opaque::Kind::invalid, "invalid data, expected int, got float64", {}});
      return Data(value.as_double());
    case Value::Type::string:
      if (schema) return parse_formatted_string(value.as_string(), (*schema)["format"].as_string());
      return Data(value.as_string());
    default:
      return Data(Json{&value, schema});
  }
}

Value to_json_value(const Data& d) {
  constexpr std::size_t kAllocationWork = 128;
  charge_visit(kAllocationWork +
               (d.is<Json>() ? 2 * d.get<Json>()->value->footprint() : text_bytes(d)));
  if (const auto* b = d.get<bool>()) return *b;
  if (const auto* i = d.get<std::int64_t>()) return *i;
  if (const auto* u = d.get<Unsigned>()) return u->value;
  if (const auto* f = d.get<double>()) return *f;
  if (const auto* s = d.get<std::string>()) return *s;
  if (const auto* s = d.get<Bytes>()) return base64_encode(s->value);
  if (const auto* s = d.get<DurationValue>()) return format_cel_duration(*s);
  if (const auto* m = d.get<Timestamp>()) return format_timestamp(*m);
  if (const auto* t = d.get<TypeName>()) return t->value;
  if (const auto* o = d.get<Optional>()) return o->value ? to_json_value(*o->value) : Value();
  if (const auto* j = d.get<Json>()) return *j->value;
  if (const auto* t = d.get<std::shared_ptr<const Opaque>>()) return (*t)->text;
  if (is_list(d)) {
    Value out = Value::array();
    for (const Data& item : items_of(d)) out.push_back(to_json_value(item));
    return out;
  }
  if (is_map(d)) {
    Value out = Value::object();
    for (const Entry& e : entries_of(d)) {
      const Value key = to_json_value(e.key);
      out.set(key.is_string() ? key.as_string() : to_json(key), to_json_value(e.value));
    }
    return out;
  }
  return {};
}

Data make_list(std::vector<Data> items) { return list_with_schema(std::move(items), nullptr); }
Data make_map(std::vector<Entry> entries) {
  int depth = 1;
  for (const Entry& e : entries) {
    depth = std::max({depth, container_depth(e.key), container_depth(e.value)});
  }
  return Data(Map{std::make_shared<const std::vector<Entry>>(std::move(entries)), nullptr, depth});
}
Data make_optional(Data value) {
  const int depth = container_depth(value);
  return Data(Optional{share(std::move(value)), depth});
}
Data make_opaque(Opaque value) { return Data(std::make_shared<const Opaque>(std::move(value))); }

const Opaque* opaque_of(const Data& data, Opaque::Kind kind) {
  const auto* t = data.get<std::shared_ptr<const Opaque>>();
  return t && (*t)->kind == kind ? t->get() : nullptr;
}

bool is_number(const Data& d) { return number(d).has_value(); }

bool is_index(const Data& d) { return is_number(d) || d.is<std::string>() || d.is<bool>(); }

bool is_list(const Data& d) {
  const auto* j = d.get<Json>();
  return d.is<List>() || (j && j->value->is_array());
}

bool is_map(const Data& d) {
  const auto* j = d.get<Json>();
  return d.is<Map>() || (j && j->value->is_object());
}

std::vector<Data> items_of(const Data& d) {
  std::vector<Data> out;
  const std::size_t size = is_list(d) ? size_of(d) : 0;
  out.reserve(size);
  for (std::size_t i = 0; i < size; ++i) out.push_back(item_of(d, i));
  return out;
}

Data item_of(const Data& list, std::size_t index) {
  if (const auto* l = list.get<List>()) return charged((*l->items)[index]);
  const Json& j = *list.get<Json>();
  return from_json((*j.value)[index], j.schema ? j.schema->find("items") : nullptr);
}

Data concatenate(const Data& a, const Data& b) {
  const Value* schema = unordered_schema(a);
  std::vector<Data> out;
  std::map<std::string, std::size_t> positions;
  for (const Data* list : {&a, &b}) {
    for (Data& item : items_of(*list)) {
      std::size_t at = out.size();
      if (schema) at = positions.try_emplace(identity(*schema, item), at).first->second;
      if (at == out.size()) out.emplace_back();
      out[at] = std::move(item);
    }
  }
  return list_with_schema(std::move(out), schema);
}

std::vector<Entry> entries_of(const Data& d) {
  std::vector<Entry> out;
  const std::size_t size = is_map(d) ? size_of(d) : 0;
  out.reserve(size);
  for (std::size_t i = 0; i < size; ++i) out.push_back(entry_of(d, i));
  return out;
}

Entry entry_of(const Data& map, std::size_t index) {
  if (const auto* m = map.get<Map>()) {
    const Entry& e = (*m->entries)[index];
    return {charged(e.key), charged(e.value)};
  }
  const Json& j = *map.get<Json>();
  const Member& m = j.value->members()[index];
  charge_visit(m.name.size());
  return {Data(std::string(m.name)), from_json(m.value, member_schema(j, m.name))};
}

std::size_t size_of(const Data& d) {
  if (const auto* l = d.get<List>()) return l->items->size();
  if (const auto* m = d.get<Map>()) return m->entries->size();
  if (const auto* j = d.get<Json>()) return j->value->size();
  if (const auto* b = d.get<Bytes>()) return b->value.size();
  if (const auto* s = d.get<std::string>()) {
    return static_cast<std::size_t>(
        std::count_if(s->begin(), s->end(), [](char c) { return (c & 0xc0) != 0x80; }));
  }
  return 0;
}

std::shared_ptr<const Data> lookup(const Data& map, const Data& key) {
  if (const auto* j = map.get<Json>()) {
    const auto* name = key.get<std::string>();
    const Value* found = name ? j->value->find(*name) : nullptr;
    return found ? share(from_json(*found, member_schema(*j, *name))) : nullptr;
  }
  if (const auto* m = map.get<Map>()) {
    for (const Entry& e : *m->entries) {
      if (equal(e.key, key)) return share(charged(e.value));
    }
  }
  return nullptr;
}

std::shared_ptr<const Data> lookup_field(const Data& map, const std::string& name) {
  const auto* j = map.get<Json>();
  const Value* schema = j ? j->schema : nullptr;
  const bool has_escapes = name.find("__") != std::string::npos;
  if (schema && schema->has("properties")) {
    // Never by the name as written, which a preserved unknown field could have.
    auto found = lookup(map, Data(has_escapes ? unescape(name) : name));
    // A field that is null counts as absent; a map's entry does not.
    return found && found->is_null() ? nullptr : found;
  }
  return lookup(map, Data(name));
}

bool is_keyword(std::string_view name) {
  return name == "true" || name == "false" || name == "null" || name == "in";
}

bool is_reserved_word(std::string_view name) {
  static constexpr std::string_view kReserved[] = {
      "as",  "break", "const",   "continue",  "else",   "for", "function", "if",   "import",
      "let", "loop",  "package", "namespace", "return", "var", "void",     "while"};
  return std::ranges::find(kReserved, name) != std::end(kReserved);
}

std::string declared_name(const std::string& selected) {
  return is_reserved_word(selected) ? "__" + selected + "__" : selected;
}

std::string unescape(const std::string& name) {
  if (name.starts_with("__") && name.ends_with("__") && name.size() > 4) {
    const std::string_view inner = std::string_view(name).substr(2, name.size() - 4);
    if (is_keyword(inner) || is_reserved_word(inner)) {
      return std::string(inner);
    }
  }
  std::string out;
  for (std::size_t i = 0; i < name.size();) {
    const auto* e = std::ranges::find_if(kEscapes, [&](const Escape& x) {
      return std::string_view(name).substr(i).starts_with(x.escaped_form);
    });
    if (e == std::end(kEscapes)) {
      out += name[i++];
    } else {
      out += e->original;
      i += e->escaped_form.size();
    }
  }
  return out;
}

std::optional<std::string> escaped(std::string_view field) {
  if (is_keyword(field) || is_reserved_word(field)) {
    return "__" + std::string(field) + "__";
  }
  std::string out;
  for (std::size_t i = 0; i < field.size();) {
    const auto* e = std::ranges::find_if(
        kEscapes, [&](const Escape& x) { return field.substr(i).starts_with(x.original); });
    if (e != std::end(kEscapes)) {
      out += e->escaped_form;
      i += e->original.size();
      continue;
    }
    const char c = field[i++];
    const bool letter = (c >= 'a' && c <= 'z') || (c >= 'A' && c <= 'Z') || c == '_';
    const bool digit = c >= '0' && c <= '9';
    if (!letter && !(digit && !out.empty())) return std::nullopt;
    out += c;
  }
  return out;
}

bool equal(const Data& a, const Data& b) {
  charge_visit();
  if (is_number(a)) return compare(a, b) == 0;
  if (is_list(a) && is_list(b)) return equal_lists(a, b);
  if (is_map(a) && is_map(b)) {
    if (size_of(a) != size_of(b)) return false;
    for (const Entry& e : entries_of(a)) {
      const auto other = lookup(b, e.key);
      if (!other || !equal(e.value, *other)) return false;
    }
    return true;
  }
  if (a.v.index() != b.v.index()) return false;
  if (a.is_null()) return true;
  if (const auto* x = a.get<bool>()) return *x == *b.get<bool>();
  if (const auto* x = a.get<TypeName>()) return x->value == b.get<TypeName>()->value;
  if (const auto* x = a.get<Optional>()) {
    const auto& y = b.get<Optional>()->value;
    return x->value && y ? equal(*x->value, *y) : !x->value == !y;
  }
  if (const auto c = compare(a, b)) return *c == 0;
  if (const auto* x = a.get<std::shared_ptr<const Opaque>>()) {
    const Opaque& y = **b.get<std::shared_ptr<const Opaque>>();
    if (const auto c = compare_opaque(**x, y)) return *c == 0;
    return (*x)->kind == y.kind && (*x)->text == y.text;
  }
  return false;
}

std::optional<int> compare(const Data& a, const Data& b) {
  if (a.is<std::int64_t>() && b.is<std::int64_t>()) {
    return order(*a.get<std::int64_t>(), *b.get<std::int64_t>());
  }
  if (const auto x = number(a), y = number(b); x && y) {
    if (std::isnan(*x) || std::isnan(*y)) return std::nullopt;
    // Integers that are equal as doubles have the same sign, and may still differ.
    const bool exact = *x != *y || a.is<double>() || b.is<double>();
    return exact ? order(*x, *y) : order(magnitude(a), magnitude(b));
  }
  if (a.v.index() != b.v.index()) return std::nullopt;
  charge_visit(std::min(text_bytes(a), text_bytes(b)) / 8);
  if (const auto* x = a.get<bool>()) return order(*x, *b.get<bool>());
  if (const auto* x = a.get<std::string>()) return order(*x, *b.get<std::string>());
  if (const auto* x = a.get<Bytes>()) return order(x->value, b.get<Bytes>()->value);
  if (const auto* x = a.get<DurationValue>()) return order(x->value, b.get<DurationValue>()->value);
  if (const auto* x = a.get<Timestamp>(), *y = b.get<Timestamp>(); x)
    return order(std::pair(x->seconds, x->nanos), std::pair(y->seconds, y->nanos));
  return std::nullopt;
}

std::string type_name(const Data& d) {
  if (d.is_null()) return "null_type";
  if (d.is<bool>()) return "bool";
  if (d.is<std::int64_t>()) return "int";
  if (d.is<Unsigned>()) return "uint";
  if (d.is<double>()) return "double";
  if (d.is<std::string>()) return "string";
  if (d.is<Bytes>()) return "bytes";
  if (d.is<DurationValue>()) return "google.protobuf.Duration";
  if (d.is<Timestamp>()) return "google.protobuf.Timestamp";
  if (d.is<TypeName>()) return "type";
  if (d.is<Optional>()) return "optional_type";
  if (is_list(d)) return "list";
  if (is_map(d)) return "map";
  switch ((*d.get<std::shared_ptr<const Opaque>>())->kind) {
    case Opaque::Kind::quantity:
      return "kubernetes.Quantity";
    case Opaque::Kind::url:
      return "kubernetes.URL";
    case Opaque::Kind::ip:
      return "net.IP";
    case Opaque::Kind::cidr:
      return "net.CIDR";
    case Opaque::Kind::semver:
      return "kubernetes.Semver";
    case Opaque::Kind::format:
      return "kubernetes.NamedFormat";
    case Opaque::Kind::empty:
      return "google.protobuf.Empty";
    default:
      return "kubernetes.authorization.Authorizer";
  }
}

}  // namespace skiff::api::cel
