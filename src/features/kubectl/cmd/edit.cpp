// kubectl patch, replace, edit and diff.
#include <sys/wait.h>
#include <unistd.h>

#include <cstdlib>
#include <filesystem>
#include <fstream>

#include "output.hpp"
#include "skiff/api/editors/core.hpp"
#include "skiff/api/patch.hpp"
#include "skiff/api/stored_json.hpp"
#include "skiff/lib/base/files.hpp"
#include "skiff/lib/base/print.hpp"
#include "skiff/program/cmdutil/local_user.hpp"
#include "skiff/program/cmdutil/quoting.hpp"
#include "verbs.hpp"

namespace skiff::kubectl {
namespace {

namespace fs = std::filesystem;
using api::Value;

// A temporary directory that is removed when the command ends.
class TempDirectory {
 public:
  explicit TempDirectory(const std::string& name) {
    std::error_code ec;
    path_ = fs::temp_directory_path(ec).string() + "/" + name + "-XXXXXX";
    if (::mkdtemp(path_.data()) == nullptr) path_.clear();
  }
  ~TempDirectory() {
    std::error_code ec;
    if (!path_.empty()) fs::remove_all(path_, ec);
  }
  TempDirectory(const TempDirectory&) = delete;
  TempDirectory& operator=(const TempDirectory&) = delete;
  const std::string& path() const { return path_; }

 private:
  std::string path_;
};

int run_shell(const std::string& command) {
  const int status = std::system(command.c_str());  // NOLINT: the user's own editor
  return WIFEXITED(status) ? WEXITSTATUS(status) : 128;
}

std::string variable_or(const char* name, std::string fallback) {
  const std::string value = cmdutil::getenv_or_empty(name);
  return value.empty() ? fallback : value;
}

std::string file_name(const api::Resource& r, const Value& object) {
  const api::ObjectView view(object);
  return fmt::format("{}{}{}.{}.{}.{}", r.group, r.group.empty() ? "" : ".", r.version, r.kind,
                     view.ns(), view.name());
}

Task<Result<void>> edit_one(Session* s, Target target) {
  const std::string before = render("yaml", target.object->root()).value();
  const TempDirectory directory("kubectl-edit");
  if (directory.path().empty()) co_return bad_request("failed to create a temporary directory");
  const std::string file = directory.path() + "/" + target.ref.name + ".yaml";
  std::ofstream(file) << "# Please edit the object below. Lines beginning with a '#' will be "
                         "ignored,\n# and an empty file will abort the edit.\n#\n"
                      << before;
  const std::string editor = variable_or("KUBE_EDITOR", variable_or("EDITOR", "vi"));
  if (run_shell(editor + " " + cmdutil::shell_word(file)) != 0)
    co_return bad_request("the editor failed: " + editor);
  SKIFF_CO_TRY(const std::string text, files::read(file));
  SKIFF_CO_TRY(const Value old, api::parse_yaml(before, api::kStoredLimits));
  SKIFF_CO_TRY(const Value edited, api::parse_yaml(text, api::kStoredLimits));
  if (edited.is_null() || edited == old) {
    print_out("Edit cancelled, no changes made.\n");
    co_return Result<void>();
  }
  Value patch = api::create_merge_patch(old, edited);
  co_return co_await patch_and_print(s, target, api::PatchType::merge, std::move(patch), "edited");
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

}  // namespace

Task<Result<int>> run_patch(Session* s) {
  Value patch = s->request.options.patch;
  const std::string& file = s->request.options.patch_file;
  if (!file.empty()) {
    SKIFF_CO_TRY(const std::string text, files::read(file));
    SKIFF_CO_TRY(patch, api::parse_yaml(text));
  }
  if (patch.is_null())
    co_return bad_request(
        "must specify --patch or --patch-file containing the contents of the patch");
  api::PatchType type = s->request.options.patch_type;
  SKIFF_CO_TRY(const auto targets, co_await find_targets(s, s->request.arguments));
  for (Target t : targets) {
    const std::string& subresource = s->request.options.subresource;
    if (!subresource.empty()) t.ref.subresource = subresource;
    if (t.resource->type == nullptr && type == api::PatchType::strategic)
      type = api::PatchType::merge;
    SKIFF_CO_CHECK(co_await patch_and_print(s, t, type, patch, "patched"));
  }
  co_return 0;
}

Task<Result<int>> run_replace(Session* s) {
  if (s->request.files.empty()) co_return bad_request("must specify one of -f and -k");
  SKIFF_CO_TRY(const auto objects, co_await find_manifests(s));
  for (const Value& object : objects) {
    const api::Resource& r = *resource_of(*s, object);
    const client::Ref ref = ref_for(*s, r, object);
    if (s->request.force && s->request.dry_run != DryRun::none) {
      co_return bad_request("--dry-run can not be used when --force is set");
    }
    if (s->request.force) {
      const Duration timeout = s->request.timeout == 0s ? 5min : s->request.timeout;
      const auto deleted = co_await s->client.remove(ref, {.grace_period_seconds = 0});
      if (!deleted && deleted.error().code != Code::not_found) co_return deleted.error();
      if (deleted) {
        SKIFF_CO_CHECK(
            co_await wait_for_deletion(s, ref, (*deleted)->uid(), s->env.clock->now() + timeout));
      }
      SKIFF_CO_CHECK(co_await create_and_print(s, object, "replaced"));
      continue;
    }
    Value replacement = object;
    if (s->request.options.save_config) replacement = with_last_applied(*s, std::move(replacement));
    if (s->request.dry_run != DryRun::client) {
      // Some kinds require a resourceVersion. An empty one in the manifest is sent as it is.
      if (!replacement["metadata"].has("resourceVersion")) {
        SKIFF_CO_TRY(const auto live, co_await s->client.get(ref));
        api::edit<api::metav1::PartialObjectMetadata>(replacement)
            .metadata()
            .set_resource_version(live->resource_version());
      }
      const client::WriteOptions options = write_options(*s);
      SKIFF_CO_TRY(replacement, co_await write_object(s, http::Method::put, ref,
                                                      std::move(replacement), options));
    }
    print_result(*s, r, replacement, "replaced");
  }
  co_return 0;
}

Task<Result<int>> run_edit(Session* s) {
  SKIFF_CO_TRY(const auto targets, co_await find_targets(s, s->request.arguments));
  for (const Target& t : targets) SKIFF_CO_CHECK(co_await edit_one(s, t));
  co_return 0;
}

Task<Result<int>> run_diff(Session* s) {
  if (s->request.files.empty()) co_return bad_request("must specify one of -f and -k");
  SKIFF_CO_TRY(std::vector<Value> objects, co_await find_manifests(s));
  const TempDirectory live("LIVE");
  const TempDirectory merged("MERGED");
  if (live.path().empty() || merged.path().empty())
    co_return bad_request("failed to create a temporary directory");
  s->request.dry_run = DryRun::server;
  for (Value& object : objects) {
    const api::Resource& r = *resource_of(*s, object);
    const auto current = co_await s->client.get(ref_for(*s, r, object));
    if (!current && current.error().code != Code::not_found) co_return current.error();
    SKIFF_CO_TRY(Applied applied, co_await apply_one(s, std::move(object)));
    const std::string name = "/" + file_name(r, applied.object);
    Value before = current ? (*current)->root() : Value();
    if (r.is("", "secrets") && !s->request.options.show_secrets)
      mask_secret(before, applied.object);
    if (current) std::ofstream(live.path() + name) << render("yaml", before).value();
    std::ofstream(merged.path() + name) << render("yaml", applied.object).value();
  }
  const std::string program = variable_or("KUBECTL_EXTERNAL_DIFF", "diff -u -N");
  co_return run_shell(program + " " + cmdutil::shell_word(live.path()) + " " +
                      cmdutil::shell_word(merged.path()));
}

}  // namespace skiff::kubectl
