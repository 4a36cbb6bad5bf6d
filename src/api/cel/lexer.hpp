// The CEL lexer.
#pragma once

#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "cel/data.hpp"
#include "skiff/lib/base/result.hpp"

namespace skiff::api::cel {

struct Token {
  enum class Type : std::uint8_t { end, name, literal, symbol };
  Type type = Type::end;
  std::string text;  // of names and symbols
  Data literal;
  std::size_t at = 0;
};

// `message` with its position, as cel-go shows it:
//   ERROR: <input>:1:9: message
//    | expression
//    | ........^
Error error_at(std::string_view text, std::size_t at, std::string_view message);

struct Tokens {
  std::vector<Token> all;            // the last one is the end
  std::optional<Error> nonstandard;  // the first spelling that only stored expressions may have
};
Result<Tokens> tokenize(std::string_view text);

}  // namespace skiff::api::cel
