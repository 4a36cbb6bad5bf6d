// CEL values as text: string(), and format() of version 2 of cel-go's strings extension.
#pragma once

#include <span>

#include "cel/data.hpp"
#include "skiff/api/cel_types.hpp"

namespace skiff::api::cel {

// Fails for a type that string() does not convert, and for bytes that are not UTF-8.
Result<std::string> scalar_text(const Data& value);

// As Go's strconv.ParseInt, which allows a plus sign.
std::optional<std::int64_t> parse_signed(std::string_view text);

struct Format {
  struct Clause {
    std::string before;  // the text since the previous clause
    char verb = 's';
    int precision = 6;
  };
  std::vector<Clause> clauses;
  std::string after;
};
Result<Format> parse_format(std::string_view text);
Result<std::string> apply_format(const Format& format, std::span<const Data> values);

// Whether a clause may be given a value of this static type.
bool formats_kind(char verb, Type::Kind kind);
Error clause_error(char verb, std::string_view type);

}  // namespace skiff::api::cel
