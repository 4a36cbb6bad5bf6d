// kubectl diff.

#include <filesystem>

#include "cmd/apply.hpp"
#include "manifests.hpp"
#include "output.hpp"
#include "skiff/api/editors/core.hpp"
#include "skiff/lib/base/files.hpp"
#include "skiff/program/cmdutil/quoting.hpp"
#include "skiff/program/cmdutil/temp_directory.hpp"
#include "user_programs.hpp"
#include "verbs.hpp"
#include "write.hpp"

namespace skiff::kubectl {
namespace {

namespace fs = std::filesystem;
using api::Value;

std::string file_name(const api::Resource& r, const Value& object) {
  const api::ObjectView view(object);
  return fmt::format("{}{}{}.{}.{}.{}", r.group, r.group.empty() ? "" : ".", r.version, r.kind,
                     view.ns(), view.name());
}

// Replaces the values of a Secret, so that a diff shows only which of them change.
void mask_secret(Value& before, Value& after) {
  using api::corev1::Secret;
  const Value old_data = Secret(before).data().json();
  const Value new_data = Secret(after).data().json();
  for (Value* object : {&before, &after}) {
    if (object->is_null()) continue;
    const auto secret = api::edit<Secret>(*object);
    // This annotation contains the data too.
    if (secret.view().annotations().contains(kLastApplied))
      secret.metadata().annotations().set(kLastApplied, "***");
    const bool is_before = object == &before;
    for (const auto& [key, value] : (is_before ? old_data : new_data).members()) {
      const bool changes = old_data.has(key) && new_data.has(key) && old_data[key] != new_data[key];
      secret.data().set(key, !changes ? "***" : is_before ? "*** (before)" : "*** (after)");
    }
  }
}

// The stored object, which may be null, and what applying `object` would make of it.
Task<Result<std::pair<Value, Value>>> preview_apply(Session* s, Value object) {
  constexpr int kAttempts = 4;
  const client::Ref ref = target_of(*s, object).ref;
  for (int attempt = 1;; ++attempt) {
    const auto current = co_await s->client.get(ref);
    SKIFF_CO_CHECK(ignore_error(Code::not_found, current));
    SKIFF_CO_TRY(const Applied applied, co_await apply_one(s, object));
    if (!current) co_return std::pair(Value(), applied.object);
    // Someone else's change between the two requests would appear as ours.
    if ((*current)->resource_version() != api::ObjectView(applied.object).resource_version()) {
      if (attempt < kAttempts) continue;
      s->warn(ref.name + " keeps changing, so its diff may show the changes of others");
    }
    co_return std::pair(document_of(**current), applied.object);
  }
}

Result<void> write_diff_input(const std::string& path, const Value& object) {
  SKIFF_TRY(const std::string text, render("yaml", object));
  return files::write_private(path, object.is_null() ? "" : text);
}

}  // namespace

Task<Result<int>> run_diff(Session* s) {
  SKIFF_CO_TRY(const std::vector<Value> objects, co_await find_manifests(s));
  SKIFF_CO_TRY(const auto live, cmdutil::TempDirectory::create("LIVE"));
  SKIFF_CO_TRY(const auto merged, cmdutil::TempDirectory::create("MERGED"));
  s->request.dry_run = DryRun::server;
  for (const Value& object : objects) {
    const api::Resource& r = *resource_of(*s, object);
    SKIFF_CO_TRY(auto states, co_await preview_apply(s, object));
    auto& [before, after] = states;
    if (r.is("", "secrets") && !s->request.options.show_secrets) mask_secret(before, after);
    const std::string name = "/" + file_name(r, object);
    SKIFF_CO_CHECK(write_diff_input(live.path() + name, before));
    SKIFF_CO_CHECK(write_diff_input(merged.path() + name, after));
  }
  const std::string program = variable_or("KUBECTL_EXTERNAL_DIFF", "diff -u -N");
  const int code = run_shell(program + " " + cmdutil::shell_word(live.path()) + " " +
                             cmdutil::shell_word(merged.path()));
  if (code > 1) co_return bad_request(fmt::format("failed to run {}: exit code {}", program, code));
  co_return code;
}

}  // namespace skiff::kubectl
