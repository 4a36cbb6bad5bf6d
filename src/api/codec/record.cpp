#include "skiff/api/record.hpp"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>

#include "skiff/api/stored_json.hpp"
#include "skiff/lib/base/files.hpp"
#include "skiff/lib/base/text.hpp"

namespace skiff::api {

JsonFields JsonFields::child(const Value& in, std::string_view name, std::size_t index) const {
  JsonFields out(in, *status_);
  out.parent_ = this;
  out.name_ = name;
  out.index_ = index;
  out.ignore_case_ = ignore_case_;
  return out;
}

JsonFields JsonFields::object(std::string_view name) {
  if (!reading()) return JsonFields(out_->member(name));
  if (!in_->is_null()) expect(Value::Type::object);
  const Value* found = &(*in_)[name];
  if (ignore_case_) {
    for (const Member& member : in_->members()) {
      if (iequals(member.name, name)) found = &member.value;
    }
  }
  return child(*found, name, kNoIndex);
}

JsonFields JsonFields::element(std::size_t index) {
  if (!reading()) return JsonFields(out_->push_back(Value()));
  if (!in_->is_null()) expect(Value::Type::array);
  return child((*in_)[index], "", index);
}

std::string JsonFields::path() const {
  if (parent_ == nullptr) return "";
  const std::string above = parent_->path();
  if (index_ != kNoIndex) return fmt::format("{}[{}]", above, index_);
  // The keys of a map come from the input.
  return fmt::format("{}{}{:.100}", above, above.empty() ? "" : ".", name_);
}

void JsonFields::fail(std::string_view problem) {
  if (!reading() || !*status_) return;
  *status_ = skiff::invalid(fmt::format("{} {}", parent_ ? path() : "the document", problem));
}

bool JsonFields::expect(Value::Type type) {
  constexpr const char* kTypes[] = {"null",     "true or false", "an integer", "a number",
                                    "a string", "an array",      "an object"};
  if (in_->type() != type) fail(fmt::format("must be {}", kTypes[static_cast<int>(type)]));
  return status_->has_value();
}

std::int64_t JsonFields::read_integer(std::int64_t min, std::uint64_t max) {
  if (!expect(Value::Type::integer)) return 0;
  if (in_->as_int() >= min && std::cmp_less_equal(in_->as_int(), max)) return in_->as_int();
  fail(fmt::format("must be from {} to {}", min, max));
  return 0;
}

void json_fields(JsonFields& f, bool& value) {
  if (!f.reading()) {
    f.out() = value;
  } else if (f.expect(Value::Type::boolean)) {
    value = f.in().as_bool();
  }
}

void json_fields(JsonFields& f, char& value) {
  if (!f.reading()) {
    f.out() = std::string(1, value);
  } else if (f.in().as_string().size() == 1) {
    value = f.in().as_string().view().front();
  } else {
    f.fail("must be one character");
  }
}

void json_fields(JsonFields& f, std::string& value) {
  if (!f.reading()) {
    f.out() = value;
  } else if (f.in().is_null() || f.expect(Value::Type::string)) {
    value = f.in().as_string();
  }
}

void json_fields(JsonFields& f, WallTime& value) {
  if (!f.reading()) {
    f.out() = format_micro_time(value);
  } else if (const auto time = parse_time(f.in().as_string())) {
    value = *time;
  } else {
    f.fail("must be an RFC 3339 time");
  }
}

void json_fields(JsonFields& f, Value& value) {
  if (f.reading()) {
    value = f.in();
  } else {
    f.out() = value;
  }
}

void Base64::json_fields(JsonFields& f) {
  if (!f.reading()) {
    f.out() = base64_encode(bytes);
  } else if (auto decoded = base64_decode(f.in().as_string()); decoded && f.in().is_string()) {
    bytes = std::move(*decoded);
  } else {
    f.fail("must be base64");
  }
}

void json_name(JsonFields& f, std::size_t& index, std::span<const std::string_view> names) {
  if (!f.reading()) {
    SKIFF_ENSURE(index < names.size(), "every enumerator has a name");
    f.out() = names[index];
  } else if (const auto it = std::ranges::find(names, f.in().as_string()); it != names.end()) {
    index = static_cast<std::size_t>(it - names.begin());
  } else {
    f.fail(fmt::format("must be one of {}", fmt::join(names, ", ")));
  }
}

Result<Value> read_json_file(const std::string& path) {
  constexpr std::size_t kMaxBytes = 64U << 20U;  // checkpoints hold parts of API objects
  SKIFF_TRY(const std::string text, files::read(path, kMaxBytes));
  Result<Value> document = parse_stored_json(text);
  if (!document) return annotate(document.error(), path);
  return document;
}

}  // namespace skiff::api
