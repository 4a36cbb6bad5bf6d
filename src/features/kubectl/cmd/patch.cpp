// kubectl patch.

#include "skiff/lib/base/files.hpp"
#include "verbs.hpp"
#include "write.hpp"

namespace skiff::kubectl {

Task<Result<int>> run_patch(Session* s) {
  const Options& o = s->request.options;
  api::Value patch = o.patch;
  if (!o.patch_file.empty()) {
    if (!patch.is_null()) co_return bad_request("--patch cannot be combined with --patch-file");
    const Result<std::string> text = files::read(o.patch_file);
    if (!text) co_return bad_request(text.error().message);
    SKIFF_CO_TRY(patch, api::parse_yaml(*text));
  }
  if (patch.is_null()) {
    co_return bad_request(
        "must specify --patch or --patch-file containing the contents of the patch");
  }
  SKIFF_CO_TRY(const auto targets, co_await find_targets(s, s->request.arguments));
  for (const Target& target : targets) {
    const auto patched = co_await send_write(s, target, patch_with(o.patch_type, patch));
    if (!s->check(patched)) continue;
    const bool changed = *patched != document_of(*target.object);
    print_result(*s, *patched, changed ? "patched" : "patched (no change)");
  }
  co_return 0;
}

}  // namespace skiff::kubectl
