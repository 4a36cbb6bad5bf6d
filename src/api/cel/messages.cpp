#include "cel/messages.hpp"

#include <bit>

#include "cel/signatures.hpp"
#include "cel/times.hpp"
#include "skiff/lib/base/protobuf_reader.hpp"
#include "skiff/lib/base/text.hpp"

namespace skiff::api::cel {
namespace {

constexpr std::string_view kProtobufPackage = "google.protobuf.";

struct Message {
  std::string_view name;
  std::string_view fields;      // "name:type;...", numbered from 1
  std::string_view value = {};  // its type; empty for a wrapper of the only field
};

constexpr Message kMessages[] = {
    {"BoolValue", "value:bool"},
    {"BytesValue", "value:bytes"},
    {"DoubleValue", "value:double"},
    {"FloatValue", "value:double"},
    {"Int32Value", "value:int"},
    {"Int64Value", "value:int"},
    {"StringValue", "value:string"},
    {"UInt32Value", "value:uint"},
    {"UInt64Value", "value:uint"},
    {"ListValue", "values:list(dyn)", "list(dyn)"},
    {"Struct", "fields:map(string, dyn)", "map(string, dyn)"},
    {"Duration", "seconds:int;nanos:int", "duration"},
    {"Timestamp", "seconds:int;nanos:int", "timestamp"},
    {"Empty", ""},
    {"Any", "type_url:string;value:bytes", "dyn"},
    {"Value",
     "null_value:int;number_value:double;string_value:string;bool_value:bool;"
     "struct_value:map(string, dyn);list_value:list(dyn)",
     "dyn"},
};

TypePtr wrapper_type(const Type& plain) {
  return std::make_shared<Type>(Type{.kind = plain.kind, .name = "wrapper(" + plain.text() + ")"});
}

// `given` holds seconds and nanoseconds.
Result<Data> time_of(bool is_timestamp, const Data& given) {
  constexpr std::int64_t kMaxSeconds = INT64_MAX / 1'000'000'000;
  const auto part = [&](const char* name) {
    const auto found = lookup(given, Data(std::string(name)));
    return found ? *found->get<std::int64_t>() : 0;
  };
  const Data nanos(DurationValue{std::chrono::nanoseconds(part("nanos"))});
  const std::int64_t limit = is_timestamp ? INT64_MAX / 2 : kMaxSeconds;
  const std::chrono::seconds seconds(std::clamp(part("seconds"), -limit, limit));
  return add_times(is_timestamp ? Data(Timestamp{std::chrono::sys_seconds(seconds)})
                                : Data(DurationValue{seconds}),
                   nanos);
}

Result<Data> narrowed(std::string_view name, const Data& d) {
  if (name == "FloatValue") return Data(double{static_cast<float>(*d.get<double>())});
  if ((name == "Int32Value" && !std::in_range<std::int32_t>(*d.get<std::int64_t>())) ||
      (name == "UInt32Value" && d.get<Unsigned>()->value > UINT32_MAX))
    return evaluation_error("integer overflow");
  return d;
}

Result<Data> unpack_message(std::string_view name, std::string_view bytes, int depth);

// `name` lacks the package. `fields` have the right types.
Result<Data> build_message(std::string_view name, std::span<const Entry> fields, int depth) {
  if (name == "Empty") return make_opaque({Opaque::Kind::empty, "", {}});
  if (name == "Duration" || name == "Timestamp")
    return time_of(name == "Timestamp", make_map({fields.begin(), fields.end()}));
  if (name == "Any") {
    std::string_view url, bytes;
    for (const Entry& field : fields) {
      if (const auto* text = field.value.get<std::string>()) url = *text;
      if (const auto* content = field.value.get<Bytes>()) bytes = content->value;
    }
    url.remove_prefix(url.rfind('/') + 1);
    if (!message_type(url)) return evaluation_error("unknown type in a google.protobuf.Any");
    return unpack_message(url.substr(kProtobufPackage.size()), bytes, depth + 1);
  }
  if (fields.empty()) {
    const auto type = message_type(fmt::format("{}{}", kProtobufPackage, name));
    return name == "Value" ? Data() : zero_value(type->value->kind);
  }
  if (*fields.back().key.get<std::string>() == "null_value") return Data();
  return narrowed(name, fields.back().value);
}

using WireField = ProtobufReader::Token;
using WireType = ProtobufReader::Wire;

Result<std::vector<WireField>> wire_fields(std::string_view bytes) {
  std::vector<WireField> out;
  for (ProtobufReader reader(bytes); !reader.done();) {
    charge_elements(1);
    const auto field = reader.next();
    if (!field) return evaluation_error("malformed google.protobuf.Any: " + field.error().message);
    out.push_back(*field);
  }
  return out;
}

Result<Data> unpack_text(std::string_view bytes) {
  if (!is_utf8(bytes)) return evaluation_error("invalid UTF-8 in a google.protobuf.Any");
  return Data(std::string(bytes));
}

// Replaces an entry that has the same key.
void put_entry(std::vector<Entry>& entries, Entry entry) {
  charge_elements(entries.size());
  std::erase_if(entries, [&](const Entry& e) { return equal(e.key, entry.key); });
  entries.push_back(std::move(entry));
}

// A ListValue or a Struct.
Result<Data> unpack_collection(bool is_struct, std::span<const WireField> fields, int depth) {
  std::vector<Data> items;
  std::vector<Entry> entries;
  for (const WireField& field : fields) {
    if (field.number != 1 || field.wire != WireType::bytes) continue;
    std::string_view key, value = is_struct ? std::string_view() : field.bytes;
    SKIFF_TRY(const auto parts, wire_fields(is_struct ? field.bytes : std::string_view()));
    for (const WireField& part : parts) {
      if (part.wire == WireType::bytes && part.number <= 2)
        (part.number == 1 ? key : value) = part.bytes;
    }
    SKIFF_TRY(Data name, unpack_text(key));
    SKIFF_TRY(Data item, unpack_message("Value", value, depth + 1));
    if (is_struct) {
      put_entry(entries, {std::move(name), std::move(item)});
    } else {
      items.push_back(std::move(item));
    }
  }
  return is_struct ? make_map(std::move(entries)) : make_list(std::move(items));
}

WireType wire_type_of(std::string_view message, std::string_view type) {
  if (type == "double") return message == "FloatValue" ? WireType::fixed32 : WireType::fixed64;
  return type == "bool" || type.ends_with("int") ? WireType::varint : WireType::bytes;
}

Result<Data> unpack_field(std::string_view type, bool has_32_bits, const WireField& field,
                          int depth) {
  const std::uint64_t n = field.integer;
  const auto low = static_cast<std::uint32_t>(n);
  if (type == "bool") return Data(n != 0);
  if (type == "uint") return Data(Unsigned{has_32_bits ? low : n});
  if (type == "int")
    return Data(has_32_bits ? std::int64_t{static_cast<std::int32_t>(low)}
                            : static_cast<std::int64_t>(n));
  if (type == "double")
    return Data(has_32_bits ? double{std::bit_cast<float>(low)} : std::bit_cast<double>(n));
  if (type == "string") return unpack_text(field.bytes);
  if (type == "bytes") return Data(Bytes{std::string(field.bytes)});
  return unpack_message(type.starts_with("map") ? "Struct" : "ListValue", field.bytes, depth + 1);
}

// Decodes the content of an Any. Unknown fields are skipped.
Result<Data> unpack_message(std::string_view name, std::string_view bytes, int depth) {
  constexpr int kMaxDepth = 32;
  if (depth > kMaxDepth) return evaluation_error("a google.protobuf.Any is nested too deeply");
  WorkMeter::charge(bytes.size());
  SKIFF_TRY(const auto given, wire_fields(bytes));
  if (name == "Struct" || name == "ListValue")
    return unpack_collection(name == "Struct", given, depth);
  const auto declared =
      split_nonempty(std::ranges::find(kMessages, name, &Message::name)->fields, ";");
  std::vector<Entry> fields;
  for (const WireField& field : given) {
    if (field.number == 0 || field.number > declared.size()) continue;
    std::string_view type = declared[field.number - 1];
    const std::string_view key = next_token(type, ':');
    if (field.wire != wire_type_of(name, type)) continue;
    const bool has_32_bits = name.ends_with("32Value") || name == "FloatValue" || key == "nanos";
    SKIFF_TRY(Data value, unpack_field(type, has_32_bits, field, depth));
    put_entry(fields, {Data(std::string(key)), std::move(value)});
  }
  return build_message(name, fields, depth);
}

}  // namespace

std::optional<MessageType> message_type(std::string_view name) {
  if (!name.starts_with(kProtobufPackage)) return std::nullopt;
  const auto* known =
      std::ranges::find(kMessages, name.substr(kProtobufPackage.size()), &Message::name);
  if (known == std::end(kMessages)) return std::nullopt;
  Variables fields;
  for (std::string_view field : split_nonempty(known->fields, ";")) {
    const std::string_view key = next_token(field, ':');
    fields.emplace(key, parse_type(field));
  }
  if (fields.empty())
    return MessageType{object_type(std::string(name)), object_type(std::string(name))};
  TypePtr value =
      known->value.empty() ? wrapper_type(*fields.begin()->second) : parse_type(known->value);
  return MessageType{object_type(std::string(name), std::move(fields)), std::move(value)};
}

Result<Data> message_value(std::string_view name, std::span<const Entry> fields) {
  charge_elements(8);
  const Variables types = message_type(name)->fields->fields;
  name.remove_prefix(kProtobufPackage.size());
  for (const Entry& field : fields) {
    const auto type = types.find(*field.key.get<std::string>());
    if (type == types.end() || type_name(zero_value(type->second->kind)) != type_name(field.value))
      return no_overload();
  }
  return build_message(name, fields, 0);
}

}  // namespace skiff::api::cel
