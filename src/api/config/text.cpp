// Turns the bytes of a file into text with libyaml's reader.
#include <yaml.h>

#include <algorithm>

#include <fmt/format.h>
#include "skiff/api/config_file.hpp"
#include "skiff/api/text_file.hpp"
#include "skiff/lib/base/files.hpp"
#include "skiff/lib/base/scope_exit.hpp"

// libyaml exports its reader, but does not declare it in yaml.h. It decodes at least `length`
// characters into `parser->buffer`, and adds a null character at the end of the input.
extern "C" int yaml_parser_update_buffer(yaml_parser_t* parser, std::size_t length);

namespace skiff::api {

Result<std::string> decode_text(std::string_view bytes) {
  std::string text;
  if (bytes.empty()) return text;
  yaml_parser_t parser{};
  SKIFF_ENSURE(yaml_parser_initialize(&parser) == 1, "no memory for a YAML parser");
  const ScopeExit release([&] { yaml_parser_delete(&parser); });
  yaml_parser_set_input_string(&parser, reinterpret_cast<const unsigned char*>(bytes.data()),
                               bytes.size());
  while (!text.ends_with('\0')) {
    const bool valid = yaml_parser_update_buffer(&parser, 1) == 1;
    text.append(parser.buffer.pointer, parser.buffer.last);
    if (!valid) {
      return bad_request(fmt::format("line {}: {}; save the file as UTF-8",
                                     std::ranges::count(text, '\n') + 1, parser.problem));
    }
    parser.buffer.pointer = parser.buffer.last;
    parser.unread = 0;
  }
  text.pop_back();
  return text;
}

Result<std::string> read_text_file(const std::string& path) {
  SKIFF_TRY(const std::string bytes, files::read(path));
  return annotate(decode_text(bytes), path);
}

}  // namespace skiff::api
