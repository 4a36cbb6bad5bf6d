// The decoder of all configuration files. It compares a file with the declaration of its format
// before a reader looks at any value, because views and records skip what they do not know.
//
// A format is a YAML document that mirrors the files, with types in place of values:
//
//   string, bool, int, number   as in JSON: `1.30` is not a string, and `"true"` is not a bool
//   text                        any scalar, as it was written: `0123`, `1.30`, `no`
//   texts                       a text, or a list of them
//   is A B                      one of these strings
//   any                         not checked
//   [TYPE]                      a list
//   {KEY: TYPE}                 a mapping with these keys, all optional; an empty one is left out
//   {$each: TYPE}               a mapping with any keys; empty ones are kept
//
// A mapping with known keys may also have:
//
//   $when: {KEY: {VALUE: {...}}}   more keys, for a mapping whose KEY has that VALUE
//   $lenient: true                 from here down, an unknown key is a warning, and is left out. At
//                                  the top, so are repeated keys and further documents.
#pragma once

#include <map>
#include <string>
#include <string_view>
#include <vector>

#include "skiff/api/value.hpp"

namespace skiff::api {

struct ConfigFormat {
  // `declaration` must be valid.
  static ConfigFormat parse(std::string_view declaration);

  Value shape;
};

struct DecodedConfig {
  Value document;                            // null for a file without one
  std::map<std::string, std::size_t> lines;  // of the keys at the top level
  std::vector<std::string> warnings;         // worded as errors are
};

// Decodes YAML or JSON in an encoding that decode_text() takes. Fails with bad_request for an
// unknown or repeated key, a wrong type and a second document. A message has the line and the
// likely correction, and does not repeat a value that does not fit its type, which may be secret.
Result<DecodedConfig> decode_config(std::string_view bytes, const ConfigFormat& format);
// The same for the content of the file `path`, which messages name. Logs the warnings.
Result<Value> decode_config_file(std::string_view path, std::string_view bytes,
                                 const ConfigFormat& format);
// Also reads the file. Blocks.
Result<Value> read_config_file(const std::string& path, const ConfigFormat& format);

// Converts UTF-8, or UTF-16 with a byte order mark, to UTF-8 without the mark. Fails with the line
// of an invalid byte or of a control character.
Result<std::string> decode_text(std::string_view bytes);

// Returns the entry of `known` that `word` most likely misspells, or "" if none is close.
std::string closest_spelling(std::string_view word, const std::vector<std::string>& known);

}  // namespace skiff::api
