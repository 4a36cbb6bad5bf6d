#include "cel/messages.hpp"

#include "cel/signatures.hpp"
#include "cel/times.hpp"
#include "skiff/lib/base/text.hpp"

namespace skiff::api::cel {
namespace {

constexpr std::string_view kProtobufPackage = "google.protobuf.";

struct Message {
  std::string_view name;
  std::string_view fields;      // "name:type;..."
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

}  // namespace

std::optional<MessageType> message_type(std::string_view name) {
  if (!name.starts_with(kProtobufPackage)) return std::nullopt;
  const auto* known =
      std::ranges::find(kMessages, name.substr(kProtobufPackage.size()), &Message::name);
  if (known == std::end(kMessages)) return std::nullopt;
  Variables fields;
  for (std::string_view field : skiff::split(known->fields, ';')) {
    const std::string_view key = next_token(field, ':');
    fields.emplace(key, parse_type(field));
  }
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
  if (name == "Any") return evaluation_error("the content of a google.protobuf.Any is not decoded");
  if (name == "Duration" || name == "Timestamp")
    return time_of(name == "Timestamp", make_map({fields.begin(), fields.end()}));
  if (fields.empty()) return name == "Value" ? Data() : zero_value(types.begin()->second->kind);
  if (*fields.back().key.get<std::string>() == "null_value") return Data();
  return narrowed(name, fields.back().value);
}

}  // namespace skiff::api::cel
