#include "skiff/lib/base/created_files.hpp"

#include "skiff/lib/base/files.hpp"
#include "skiff/lib/base/text.hpp"

namespace skiff::files {

Result<std::vector<std::string>> read_created(const std::string& list) {
  const Result<std::string> text = read(list);
  if (!text && text.error().code == Code::not_found) return std::vector<std::string>();
  if (!text) return text.error();
  if (text->find('/') != std::string::npos) {
    return Error{Code::invalid, "failed to read " + list + ": it is not a list of file names"};
  }
  return split_nonempty<std::string>(*text, "\n");
}

Result<void> write_created(const std::string& list, const std::vector<std::string>& names) {
  std::string text;
  for (const std::string& name : names) text += name + "\n";
  return write_private(list, text);
}

}  // namespace skiff::files
